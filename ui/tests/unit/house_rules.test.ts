// The house rules of CONTRIBUTING.md for this folder: short files, functions and lines, and a comment at the top.

import assert from "node:assert/strict";
import { readdirSync, readFileSync } from "node:fs";
import { after, test } from "node:test";
import { isFunctionLike, type Node } from "typescript/ast";
import { API } from "typescript/sync";

/** TypeScript's parser runs in a child process. */
const compiler = new API();
after(() => compiler.close());

function breaches(path: string, text: string): string[] {
  const lines = text.trimEnd().split("\n");
  const found = lines.flatMap((line, i) => (line.length > 120 ? `${path}:${i + 1}: has more than 120 characters` : []));
  if (lines.length > 500) found.push(`${path}:1: has more than 500 lines`);
  if (!/^\/[/*] /.test(text)) found.push(`${path}:1: does not say what it is`);
  if (path.endsWith(".css")) return found;
  using parsed = compiler.createSourceFile(path, text);
  const source = parsed.sourceFile;
  const lineOf = (position: number) => source.getLineAndCharacterOfPosition(position).line + 1;
  const look = (node: Node) => {
    const first = lineOf(node.getStart(source));
    if (isFunctionLike(node) && lineOf(node.end) - first >= 70) found.push(`${path}:${first}: has more than 70 lines`);
    node.forEachChild(look);
  };
  look(source);
  return found;
}

test("all sources keep the house rules", () => {
  const paths = ["src", "scripts", "tests"]
    .flatMap((folder) => readdirSync(folder, { recursive: true }).map((path) => `${folder}/${path}`))
    .filter((path) => /\.(tsx?|mjs|css)$/.test(path));
  assert.deepEqual(
    paths.flatMap((path) => breaches(path, readFileSync(path, "utf8"))),
    [],
  );
});

test("each planted breach is found", () => {
  assert.deepEqual(breaches("a.ts", `function f() {${"\n".repeat(500)}} // ${"x".repeat(120)}`), [
    "a.ts:501: has more than 120 characters",
    "a.ts:1: has more than 500 lines",
    "a.ts:1: does not say what it is",
    "a.ts:1: has more than 70 lines",
  ]);
});
