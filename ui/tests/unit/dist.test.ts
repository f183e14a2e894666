// What is committed in dist is what the sources give, and it stays within its budgets.

import assert from "node:assert/strict";
import { readdirSync, readFileSync } from "node:fs";
import { test } from "node:test";
import { gzipSync } from "node:zlib";
import { bundle } from "../../scripts/bundle.mjs";

const FIRST_LOAD = ["index.html", "assets/app.js", "assets/shared.js", "assets/app.css", "assets/icon.svg"];
const LAZY = ["dashboards", "explore", "editor", "plot"].map((name) => `assets/${name}.js`);
const ALL = [...FIRST_LOAD, ...LAZY, "assets/licenses.txt"];

test("dist has the files that the node serves, and a fresh build gives the same bytes", async () => {
  assert.deepEqual(readdirSync("dist", { recursive: true }).sort(), ["assets", ...ALL].sort());
  const fresh = await bundle();
  assert.deepEqual([...fresh.keys()].sort(), [...ALL].sort());
  for (const [path, content] of fresh) {
    assert(content.equals(readFileSync(`dist/${path}`)), `dist/${path} is out of date; run npm run build`);
  }
});

for (const [name, paths, bytesMax] of [
  ["the first load", FIRST_LOAD, 60_000],
  ["all of dist", ALL, 300_000],
] as const) {
  test(`${name} has at most ${bytesMax} bytes when it is compressed`, (t) => {
    const bytes = paths.reduce((sum, path) => sum + gzipSync(readFileSync(`dist/${path}`), { level: 9 }).length, 0);
    t.diagnostic(`${name}: ${bytes} bytes`);
    assert(bytes <= bytesMax);
  });
}

test("the lock file names no registry", () => {
  assert.doesNotMatch(readFileSync("package-lock.json", "utf8"), /"resolved"/);
});
