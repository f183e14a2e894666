// `npm run build`: writes dist, and shows how large each file is.

import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { gzipSync } from "node:zlib";
import { bundle, ROOT } from "./bundle.mjs";

mkdirSync(join(ROOT, "dist/assets"), { recursive: true });
for (const [path, content] of await bundle()) {
  writeFileSync(join(ROOT, "dist", path), content);
  console.log(`${path}: ${content.length} bytes, ${gzipSync(content, { level: 9 }).length} compressed`);
}
