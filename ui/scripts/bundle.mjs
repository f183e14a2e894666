// Makes the files of dist in memory. The same sources and the same lock file give the same bytes.

import { readdirSync, readFileSync } from "node:fs";
import { dirname, join, relative } from "node:path";
import { build } from "esbuild";

/** npm runs every script in the folder of package.json. */
export const ROOT = process.cwd();

/** The browser fetches these when it needs them, so they stay out of app.js. */
const lazyParts = {
  name: "lazy parts",
  setup(bundler) {
    bundler.onResolve({ filter: /\/lazy\/(editor|plot)$/ }, ({ kind, path }) =>
      kind === "dynamic-import" ? { path: `./${path.split("/").pop()}.js`, external: true } : undefined,
    );
  },
};

/**
 * esbuild makes a chunk for each set of bundles that share code, but the node serves only one, shared.js. So each
 * page's bundle imports all of the first load, and Explore gets its own copy of the dashboards' units.
 */
const oneSharedChunk = {
  name: "one shared chunk",
  setup(bundler) {
    bundler.onLoad({ filter: /\/src\/lazy\/\w+\.tsx$/ }, ({ path }) => ({
      contents: `import "../shell/shell";${readFileSync(path, "utf8")}`,
      loader: "tsx",
    }));
    bundler.onResolve({ filter: /^\./ }, async ({ path, importer, namespace, kind, resolveDir }) => {
      if (namespace !== "copy" && !importer.includes("/src/pages/explore/")) return undefined;
      const resolved = await bundler.resolve(path, { kind, resolveDir });
      return resolved.path.includes("/src/pages/dashboards/")
        ? { path: relative(ROOT, resolved.path), namespace: "copy" }
        : undefined;
    });
    bundler.onLoad({ filter: /./, namespace: "copy" }, ({ path }) => ({
      contents: readFileSync(join(ROOT, path)),
      resolveDir: dirname(join(ROOT, path)),
      loader: "ts",
    }));
  },
};

/** @returns {Promise<Map<string, Buffer>>} the content of each file, by its path in dist */
export async function bundle() {
  const options = {
    absWorkingDir: ROOT,
    outdir: "dist/assets",
    bundle: true,
    minify: true,
    format: "esm",
    target: ["chrome123", "firefox120", "safari17.5"],
    legalComments: "none",
    metafile: true,
    write: false,
    plugins: [lazyParts],
  };
  // All pages need the same Preact and stores, so the common code goes into shared.js.
  const pages = { app: "src/main.tsx", dashboards: "src/lazy/dashboards.tsx", explore: "src/lazy/explore.tsx" };
  const standalone = { app: "src/styles/app.css", editor: "src/lazy/editor.ts", plot: "src/lazy/plot.ts" };
  const builds = await Promise.all([
    build({
      ...options,
      entryPoints: pages,
      splitting: true,
      chunkNames: "shared",
      plugins: [lazyParts, oneSharedChunk],
    }),
    build({ ...options, entryPoints: standalone }),
  ]);
  const outputFiles = builds.flatMap((it) => it.outputFiles);
  const outputs = builds.flatMap((it) => Object.values(it.metafile.outputs));
  const dist = join(ROOT, "dist");
  return new Map([
    ["index.html", readFileSync(join(ROOT, "src/index.html"))],
    ["assets/icon.svg", readFileSync(join(ROOT, "src/icon.svg"))],
    ["assets/licenses.txt", Buffer.from(licenses(outputs))],
    ...outputFiles.map((file) => [relative(dist, file.path), Buffer.from(file.contents)]),
  ]);
}

/** The licences of all packages that have code in the bundles. Packages with the same text share it. */
function licenses(outputs) {
  const inputs = outputs.flatMap((output) => Object.keys(output.inputs));
  const folders = inputs.flatMap((path) => path.match(/^.*node_modules\/(@[^/]+\/)?[^/]+/)?.[0] ?? []);
  const packagesByText = new Map();
  for (const folder of [...new Set(folders)].sort()) {
    const read = (name) => readFileSync(join(ROOT, folder, name), "utf8");
    const { name, version, license } = JSON.parse(read("package.json"));
    const file = readdirSync(join(ROOT, folder))
      .sort()
      .find((entry) => /^licen[sc]e/i.test(entry));
    if (!file) throw new Error(`${name} comes without the text of its licence`);
    const text = read(file).replaceAll("\r", "").trim();
    packagesByText.set(text, [...(packagesByText.get(text) ?? []), `${name} ${version} (${license})`]);
  }
  const sections = [...packagesByText].map(([text, names]) => `${names.join("\n")}\n\n${text}\n`);
  return ["The web pages of Varve contain these libraries.\n", ...sections].join(`\n${"=".repeat(80)}\n\n`);
}
