// `npm run dev -- [NODE_URL] [PORT]`: serves the pages in front of a node, and builds them again when a source changes.

import { spawnSync } from "node:child_process";
import { watch } from "node:fs";
import { serve } from "./serve.mjs";

const [nodeUrl = "http://127.0.0.1:9009", port = "9008"] = process.argv.slice(2);
const build = () => spawnSync(process.execPath, ["scripts/build.mjs"], { stdio: "inherit" });

build();
let pending;
watch("src", { recursive: true }, () => {
  // An editor saves a file in several steps.
  clearTimeout(pending);
  pending = setTimeout(build, 200);
});
await serve(nodeUrl, Number(port));
console.log(`http://127.0.0.1:${port}/query shows the node ${nodeUrl}`);
