// The parts of Explore that need no browser: kinds and units of metrics, their queries, the ranking and the URL.

import assert from "node:assert/strict";
import { test } from "node:test";
import { describeMetric, metadataOf, PLAIN } from "../../src/pages/explore/metric";
import { breakdownLabels, graphQuery, rankingQuery, selectorOf, viewsOf } from "../../src/pages/explore/queries";
import { rankValues } from "../../src/pages/explore/ranking";
import { exploreUrl, readState, withValue } from "../../src/pages/explore/state";
import type { Sample } from "../../src/pages/query/result";
import { escapeLabelName, type Labels, matchersOf, parseMatchers } from "../../src/text/labels";

const HOUR = { startMs: 0, endMs: 3_600_000, stepMs: 15_000 };
const NATIVE = { count: "1", sum: "1" };

interface Known {
  type?: string;
  unit?: string;
  labels?: Labels;
  value?: Sample[1];
}

function metric(name: string, { type, unit = "", labels = {}, value = "1" }: Known = {}) {
  return describeMetric(name, type ? { type, unit, help: "" } : undefined, { labels, samples: [[0, value]] });
}

test("the first view of a metric has the query and the unit of its kind, also without metadata", () => {
  const buckets = { labels: { le: "1" } };
  const cases: [string, Known, expr: string, unit: string][] = [
    ["a_total", {}, "sum(rate(a_total[5m]))", "count:/s"],
    ["a_bytes_total", {}, "sum(rate(a_bytes_total[5m]))", "binBps"],
    ["a_seconds_total", {}, "sum(rate(a_seconds_total[5m]))", "suffix:s/s"],
    ["a_bytes_count", { type: "histogram", unit: "bytes" }, "sum(rate(a_bytes_count[5m]))", "count:/s"],
    ["a.io", { type: "counter", unit: "By" }, 'sum(rate({"a.io"}[5m]))', "binBps"],
    ["a_count", { type: "gauge" }, "avg(a_count)", PLAIN],
    ["a_per_bucket", {}, "avg(a_per_bucket)", PLAIN],
    ["a_ratio", { type: "unknown" }, "avg(a_ratio)", "percentunit"],
    ["a_info", {}, "sum(a_info)", PLAIN],
    ["a_time_seconds", {}, "avg(a_time_seconds)", "s"],
    ["a_time_seconds", { value: "1790000000" }, "max(time() - (a_time_seconds > 0))", "s"],
    ["a_seconds", { labels: { quantile: "0.5" } }, "max by (quantile) (a_seconds)", "s"],
    ["a_ms_bucket", buckets, "histogram_quantile(0.9, sum by (le) (rate(a_ms_bucket[5m])))", "ms"],
    ["a_bucket", { ...buckets, type: "gaugehistogram" }, "histogram_quantile(0.9, sum by (le) (a_bucket))", PLAIN],
    ["a.bytes", { value: NATIVE }, 'histogram_quantile(0.9, sum(rate({"a.bytes"}[5m])))', "bytes"],
  ];
  for (const [name, known, expr, unit] of cases) {
    const view = viewsOf(metric(name, known))[0]!;
    assert.deepEqual([graphQuery(view, [], HOUR), view.unit], [expr, unit]);
  }
  assert.equal(describeMetric("a", { type: "histogram", unit: "", help: "" }).kind, "native histogram");
  assert.equal(metadataOf("a_sum", { a: [{ type: "summary", help: "", unit: "" }] })?.type, "summary");
  assert.equal(metadataOf("constructor", {}), undefined);
});

test("the ranking covers the whole range, and the window of a graph covers its step", () => {
  const ranking = (id: string, name: string, known?: Known) => {
    const view = viewsOf(metric(name, known)).find((it) => it.id === id)!;
    return rankingQuery(view, matchersOf({ b: "c" }), "x.y", HOUR).replace(/^topk\(61, (.*)\)$/, "$1");
  };
  const rate = (name: string, by = "") => `sum by ("x.y"${by}) (rate(${name}{b="c"}[1h]))`;
  assert.equal(ranking("rate", "a_total"), rate("a_total"));
  assert.equal(ranking("sum", "a"), 'avg_over_time((sum by ("x.y") (a{b="c"}))[1h:15s])');
  const classic = { labels: { le: "1" } };
  assert.equal(ranking("p99", "a_bucket", classic), `histogram_quantile(0.99, ${rate("a_bucket", ", le")})`);
  assert.equal(ranking("avg", "a_bucket", classic), `${rate("a_sum")} / ${rate("a_count")}`);
  assert.equal(ranking("rate", "a", { value: NATIVE }), `histogram_count(${rate("a")})`);
  const [counter] = viewsOf(metric("a_total"));
  assert.equal(graphQuery(counter!, [], { ...HOUR, stepMs: 3_600_000 }), "sum(rate(a_total[1h1m]))");
  assert.deepEqual(breakdownLabels(metric("a_bucket", classic), ["__name__", "job", "le"]), ["job"]);
});

test("the largest value ranks first, a missing label is the empty value, and NaN ranks last", () => {
  const amounts = [
    [{ constructor: "idle" }, "NaN"],
    [{}, "-1"],
    [{ constructor: "b" }, "+Inf"],
  ] as [Labels, string][];
  const series = amounts.map(([labels, value]) => ({ labels, samples: [[0, value] as Sample] }));
  assert.deepEqual(
    rankValues(series, "constructor").map(({ value }) => value),
    ["b", "", "idle"],
  );
});

test("names and values are quoted in selectors and paths", () => {
  assert.equal(selectorOf("a}b", matchersOf({ "c d": '"\\\n$&' })), '{"a}b", "c d"="\\"\\\\\\n$&"}');
  assert.equal(selectorOf("", parseMatchers("a!=b")!), '{__name__!="", a!="b"}');
  assert.deepEqual(["a_b", "1/a_😀", "U__a"].map(escapeLabelName), ["a_b", "U___31__2f_a___1f600_", "U__U____a"]);
});

test("the URL holds the whole state, and released URLs stay the same", () => {
  const filters = [...parseMatchers('a=~"\\\\d+", b!=""')!, ...matchersOf({ "c.d": ' {"e", f}\\\n&#+ ' })];
  const state = {
    search: "s",
    metric: "m.n",
    filters,
    view: "p99",
    by: "x y",
    rangeMs: 90_000,
    endMs: 1_790_000_000_000,
  };
  assert.deepEqual(readState(exploreUrl(state).slice("explore".length)), state);
  assert.equal(exploreUrl(readState("?search=a&metric=up")), "explore?search=a&metric=up");
  assert.equal(exploreUrl(readState("?filter=%22&range=long&end=soon")), "explore");
  assert.deepEqual(withValue(filters, "a", "1"), [...filters.slice(1), ...matchersOf({ a: "1" })]);
});
