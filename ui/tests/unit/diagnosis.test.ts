// Why an operation on two vectors is empty, and where the search for that ends.

import assert from "node:assert/strict";
import { test } from "node:test";
import { replaceName, similarNames } from "../../src/pages/query/spelling";
import { causeOf, diagnose, SERIES_MAX } from "../../src/pages/query/diagnosis";
import type { Expr, Matching } from "../../src/pages/query/syntax_tree";
import type { Labels } from "../../src/text/labels";

function binary(op: string, matching: Partial<Matching> = {}): Expr {
  const [lhs, rhs] = ["left", "right"].map((name): Expr => ({
    type: "vectorSelector",
    name,
    matchers: [],
    offset: 0,
    timestamp: null,
    startOrEnd: null,
  }));
  const all = { card: "one-to-one", on: false, labels: [], include: [], ...matching };
  return { type: "binaryExpr", op, bool: false, matching: all, lhs: lhs!, rhs: rhs! };
}

async function cause(tree: Expr, left: Labels[], right: Labels[]) {
  const { names, modifier } = causeOf((await diagnose(tree, async (query) => (query === "left" ? left : right))).root)!;
  return [names, modifier];
}

test("only compared labels without a common value fail to match", async () => {
  const [left, right] = [[{ __name__: "left", a: "1", b: "1", c: "1" }], [{ a: "1", b: "2", constructor: "x" }]];
  assert.deepEqual(await cause(binary("/"), left, right), [["b", "c", "constructor"], "on (a)"]);
  assert.deepEqual(await cause(binary("/", { labels: ["b", "c"] }), left, right), [["constructor"], "on (a)"]);
  assert.deepEqual(await cause(binary("/", { on: true, labels: ["a", "c"] }), left, right), [["c"], "on (a)"]);
  assert.deepEqual(await cause(binary(">", { on: true, labels: ["a"] }), left, right), [undefined, undefined]);
});

test("a modifier is suggested only if it would work", async () => {
  const pairs = (name: string, ...values: string[]): Labels[] =>
    values.map(([a, other]) => ({ a: a!, [name]: other! }));
  const [left, right] = [pairs("b", "11", "12"), pairs("c", "11", "12")];
  assert.deepEqual(await cause(binary("/"), left, right), [["b", "c"], undefined]);
  assert.deepEqual(await cause(binary("and", { card: "many-to-many" }), left, right), [["b", "c"], "on (a)"]);
  assert.deepEqual(await cause(binary("/"), left.slice(1), right), [["b", "c"], "on (a) group_right ()"]);
  assert.deepEqual(await cause(binary("/"), pairs("b", "11", "22"), pairs("b", "12", "21")), [["a", "b"], undefined]);
});

test("a large operand is marked as truncated, and a failure ends the queries", async () => {
  const { root, isComplete, failure } = await diagnose(binary("/"), async (query) =>
    query === "left" ? Array(SERIES_MAX + 1).fill({}) : assert.fail("timeout"),
  );
  assert.deepEqual(
    root.operands.map((it) => [it.series?.length, it.isTruncated]),
    [
      [SERIES_MAX, true],
      [undefined, undefined],
    ],
  );
  assert(!isComplete && failure?.message.includes("timeout"));
  assert.equal(causeOf(root), undefined);
});

test("a mistyped name gets the closest names, and an existing or unrelated one gets none", () => {
  const names = ["http.requests", "latency_bucket", "latency_count", "node_load1", "node_load15", "up"];
  const cases = {
    pu: ["up"],
    node_laod1: ["node_load1"],
    HTTP_requests: ["http.requests"],
    latency: ["latency_bucket", "latency_count"],
    node_load1: [],
    memory: [],
  };
  for (const [typed, expected] of Object.entries(cases)) assert.deepEqual(similarNames(typed, names), expected, typed);
});

test("a suggestion replaces only whole names, and quotes a name that needs it", () => {
  assert.equal(replaceName('a{b="a c"} + a_b + {"a"}', "a", "x"), 'x{b="a c"} + a_b + {"x"}');
  assert.equal(replaceName('rate(a[5m]) / a{b="c"}', "a", "x.y"), 'rate({"x.y"}[5m]) / {"x.y", b="c"}');
});
