// `npm test [WORD…]`: checks types and format, and runs all tests. Words choose test files by their paths.

import { spawn } from "node:child_process";
import { once } from "node:events";
import { readdirSync, rmSync } from "node:fs";
import { buildSync } from "esbuild";

/**
 * The tests are bundled, because Node runs neither the sources' imports without extensions nor parameter properties.
 * Bundles in this directory still find the packages.
 */
const BUILT = "target/tests";

/**
 * These files mostly wait for scrapes, elections and the polling of pages, so they run in a second lane. The files
 * that keep the processor busy stay in one lane, so that two cores are enough.
 */
const WAITING = /^browser\/(alerts|application|cluster|kubernetes|logins|problems|sources)\./;

/** Runs the jobs at the same time, prints their output in order, and exits after the last one if any has failed. */
async function runTogether(jobs) {
  const started = jobs.map(({ args, env }, i) => {
    const child = spawn(process.execPath, args, { env, stdio: i === 0 ? "inherit" : "pipe" });
    const output = [];
    for (const stream of [child.stdout, child.stderr]) stream?.on("data", (chunk) => output.push(chunk));
    return once(child, "close").then(([status]) => ({ status, output }));
  });
  const failed = [];
  for (const [i, { status, output }] of (await Promise.all(started)).entries()) {
    // An exit would cut off a pending write to a pipe.
    await new Promise((resolve) => process.stdout.write(Buffer.concat(output), resolve));
    if (status !== 0) failed.push(jobs[i].name);
  }
  if (failed.length === 0) return;
  console.error(`failed: ${failed.join(", ")}`);
  process.exit(1);
}

const words = process.argv.slice(2);
if (words.length === 0) {
  await runTogether([
    { name: "types", args: ["node_modules/typescript/bin/tsc"] },
    { name: "format", args: ["node_modules/prettier/bin/prettier.cjs", "--check", "."] },
  ]);
}

const files = ["unit", "browser"]
  .flatMap((folder) => readdirSync(`tests/${folder}`).map((name) => `${folder}/${name}`))
  .filter((file) => words.length === 0 || words.some((word) => file.includes(word)));
if (files.length === 0) throw new Error(`no test file has ${words.join(" or ")} in its path`);

rmSync(BUILT, { recursive: true, force: true });
buildSync({
  entryPoints: files.map((file) => `tests/${file}`),
  outdir: BUILT,
  outbase: "tests",
  outExtension: { ".js": ".mjs" },
  bundle: true,
  platform: "node",
  format: "esm",
  packages: "external",
  sourcemap: "inline",
});

const lanes = ["main", "waiting"].flatMap((lane) => {
  const built = files
    .filter((file) => WAITING.test(file) === (lane === "waiting"))
    .map((file) => `${BUILT}/${file.replace(/\.ts$/, ".mjs")}`);
  // One file at a time in a lane: each has its own browser and nodes.
  const args = ["--enable-source-maps", "--test", "--test-concurrency=1", "--test-reporter=spec", ...built];
  return built.length > 0 ? { name: `the ${lane} lane`, args, env: { ...process.env, VARVE_TEST_LANE: lane } } : [];
});
await runTogether(lanes);
