// From a dashboard file to its requests: layout, time ranges, variables, escaping and steps.

import assert from "node:assert/strict";
import { test } from "node:test";
import { readDashboard } from "../../src/pages/dashboards/model/dashboard";
import { type Bindings, interpolate, interpolateQuery } from "../../src/pages/dashboards/model/interpolation";
import { layOut } from "../../src/pages/dashboards/model/layout";
import { linkUrl } from "../../src/pages/dashboards/model/links";
import { planQueries } from "../../src/pages/dashboards/model/queries";
import { explainAbsence, selectorsOf } from "../../src/pages/dashboards/model/requirements";
import type { DashboardFile, Panel, Variable } from "../../src/pages/dashboards/model/schema";
import { formatSorting, parseSorting } from "../../src/pages/dashboards/model/sorting";
import { panelRange, resolveRange, roundInterval } from "../../src/pages/dashboards/model/time_range";
import {
  type Ask,
  bindVariables,
  emptyVariables,
  extracted,
  independent,
  sorted,
} from "../../src/pages/dashboards/model/variables";
import { formatDuration } from "../../src/text/duration";
import { formatTime } from "../../src/text/time";

const NOW_MS = Date.parse("2026-03-31T12:34:56Z");
const rangeOf = (from: string, to = "now") => resolveRange(from, to, NOW_MS, "utc")!;

function bind(list: Variable[], search = "", file: DashboardFile = {}): Promise<Bindings> {
  const dashboard = readDashboard({ ...file, templating: { list } });
  const ask = () => assert.fail("these variables need no request");
  return bindVariables({ dashboard, range: rangeOf("now-6h"), ask }, new URLSearchParams(search));
}

const custom = (query: string, rest: Partial<Variable> = {}): Variable => ({
  name: "v",
  type: "custom",
  query,
  ...rest,
});

function plan(panel: Panel, from = "now-6h", file: DashboardFile = {}) {
  return planQueries(
    panel,
    { dashboard: readDashboard(file), range: rangeOf(from), bindings: new Map(), scrapeMs: 15_000 },
    500,
  );
}

test("date math rounds the start down and the end up", () => {
  for (const [from, to, expected] of [
    ["now-90m", "now", "2026-03-31 11:04:56,2026-03-31 12:34:56"],
    ["now-1d/d", "now-1d/d", "2026-03-30 00:00:00,2026-03-30 23:59:59"],
    ["now/w", "now/w", "2026-03-30 00:00:00,2026-04-05 23:59:59"],
    ["now-1M", "now/y", "2026-02-28 12:34:56,2026-12-31 23:59:59"],
    ["1767225600000", "2026-01-02T00:00:00.000Z", "2026-01-01 00:00:00,2026-01-02 00:00:00"],
  ] as const) {
    const { fromMs, toMs } = rangeOf(from, to);
    assert.equal([fromMs, toMs].map((ms) => formatTime(ms, "utc")).join(), expected);
  }
  for (const from of ["now", "now+1h", "now-1x", "yesterday", "now-99999999999y"])
    assert.equal(rangeOf(from), undefined);
});

test("a panel's relative time yields to an absolute range, and its shift does not", () => {
  const [own, label] = panelRange(rangeOf("now-6h"), "2h", "1h");
  assert.deepEqual([NOW_MS - own.fromMs, NOW_MS - own.toMs, label], [10_800_000, 3_600_000, "Last 2h, 1h earlier"]);
  assert.equal(panelRange(rangeOf("7200000", "9000000"), "2h", "1h")[0].fromMs, 3_600_000);
  assert.throws(() => panelRange(rangeOf("now-6h"), "soon", ""), /"soon" is invalid/);
});

test("steps and intervals follow the width, the panel and the target", () => {
  const rounded = [44, 45, 209, 210, 86_399, 86_400].map((seconds) => formatDuration(roundInterval(seconds * 1000)));
  assert.deepEqual(rounded, ["30s", "1m", "2m", "5m", "12h", "1d"]);
  for (const [from, panel, target, expected] of [
    ["now-5m", {}, {}, "15s 1m 300s"],
    ["now-6h", {}, {}, "30s 1m 21600s"],
    ["now-30d", {}, {}, "1h 1h15s 2592000s"],
    ["now-6h", { maxDataPoints: 100 }, {}, "5m 5m15s 21600s"],
    ["now-1h", { interval: ">1m" }, {}, "1m 1m15s 3600s"],
    ["now-1h", {}, { interval: "1m" }, "1m 4m 3600s"],
    ["now-1h", {}, { intervalFactor: 5 }, "1m15s 1m 3600s"],
    ["now-1h", {}, { interval: "$__rate_interval" }, "1m 1m 3600s"],
    ["now-1h", { timeFrom: "1d" }, {}, "2m 2m15s 86400s"],
  ] as const) {
    const targets = [{ expr: "$__interval ${__rate_interval} $__range", ...target }];
    const { expr, grid } = plan({ ...panel, targets }, from).queries[0]!;
    assert.equal(expr, expected);
    assert.deepEqual([formatDuration(grid.stepMs), grid.endMs % grid.stepMs], [expected.split(" ")[0], 0]);
  }
});

test("only Prometheus targets run, and other sources are reported", () => {
  const loki = { datasource: { type: "loki" }, expr: "{a='b'}" };
  const targets = [loki, { expr: "up", refId: "A" }, { expr: "hidden", hide: true }, { expr: "1" }];
  const mixed = { datasource: { type: "datasource", uid: "-- Mixed --" }, targets };
  assert.deepEqual(
    plan(mixed).queries.map(({ refId, expr }) => refId + expr),
    ["Aup", "D1"],
  );
  assert.deepEqual(plan(mixed).warnings, ['The data source "loki" of query B is not supported.']);
  assert.throws(() => plan({ ...mixed, transformations: [{ id: "merge" }] }), /"loki"/);
  const __inputs = [{ name: "DS_LOGS", type: "datasource", pluginId: "loki" }];
  assert.throws(() => plan({ datasource: "${DS_LOGS}" }, "now-1h", { __inputs }), /"loki"/);
  const list = [{ name: "f", type: "adhoc", filters: [{ key: "a" }] }];
  assert.throws(() => plan({}, "now-1h", { templating: { list } }), /ad hoc variable \$f/);
});

test("saved ad hoc filters become a selector", () => {
  const filters = [
    { key: "job", operator: "!=", value: 'a"b' },
    { key: "k8s.pod", operator: "=|", values: ["a.1", "b"] },
  ];
  const list = [
    { name: "f", type: "adhoc", filters },
    { name: "logs", type: "adhoc", filters, datasource: { type: "loki" } },
    { name: "g", type: "groupby", current: { value: [] } },
  ];
  assert.equal(plan({}, "now-1h", { templating: { list } }).filter, String.raw`{job!="a\"b", "k8s.pod"=~"a\\.1|b"}`);
});

test("a panel can hide the label of its own time range", () => {
  assert.equal(plan({ timeFrom: "1m" }).rangeLabel, "Last 1m");
  assert.equal(plan({ timeFrom: "1m", hideTimeOverride: true }).rangeLabel, "");
});

test("values are escaped for the string that they are in", async () => {
  const all = { includeAll: true };
  for (const [variable, template, expected] of [
    [custom("a.b"), '{a="$v", b="[[v]]", c="${v}x", d="$1"}', '{a="a.b", b="a.b", c="a.bx", d="$1"}'],
    [custom("a.b", { multi: true }), '"$v" `$v`', '"a\\\\.b" `a\\.b`'],
    [custom("a+,b", all), '"$v" "${v:pipe}" ${v:csv}', '"(a\\\\+|b)" "a+|b" a+,b'],
    [custom("a,b", { ...all, allValue: ".*" }), '"$v"', '".*"'],
    [custom(`'"\\`), `"$v" '$v'`, String.raw`"'\"\\" '\'"\\'`],
    [custom('job="a"'), "up{$v} # it's $v", 'up{job="a"} # it\'s $v'],
    [custom("p99 : 0.99", { multi: true }), "quantile($v, x)", "quantile(0.99, x)"],
    [custom("Rate : rate"), "${v:value}(x)", "rate(x)"],
    [custom("None :  ,Pod : \\, pod"), "by (job$v)", "by (job)"],
    [custom("a,b", all), '"${v:join:|}"', '"a|b"'],
    [custom('[{"text": "A", "value": "a"}]', { valuesFormat: "json" }), "$v", "a"],
  ] as const) {
    assert.equal(interpolateQuery(template, await bind([variable])), expected);
  }
  const bindings = await bind([custom("a")]);
  assert.throws(() => interpolateQuery("${v:lucene}", bindings), /format "lucene" is not supported/);
});

test("the URL comes before the saved value, and that before the first option", async () => {
  const saved = (value: string) => ({ current: { value } });
  for (const [variable, search, expected] of [
    [custom("a,b", saved("b")), "", "b"],
    [custom("a\\,c,b", saved("gone")), "", "a,c"],
    [custom("a,b", saved("b")), "var-v=gone", "gone"],
    [custom("a,b,c", { multi: true }), "var-v=a&var-v=c", "a,c"],
    [custom("a,b"), "var-v=$__all", "a"],
    [custom("a", { type: "constant" }), "var-v=b", "a"],
    [custom("1m", { type: "interval", auto: true, ...saved("$__auto_interval_v") }), "", "10m"],
    [custom("label_values(job)", { type: "query", includeAll: true, allValue: ".+" }), "", ".+"],
  ] as const) {
    assert.equal(interpolate("${v:csv}", await bind([variable], search)), expected);
  }
});

test("variables can refer to later ones and to inputs, and a cycle fails its queries", async () => {
  const __inputs = [{ name: "VAR_W", type: "constant", value: "prod" }];
  const exported = await bind([custom("$w-1"), { name: "w", type: "constant", query: "${VAR_W}" }], "", { __inputs });
  assert.equal(interpolate("$v", exported), "prod-1");
  const cyclic = await bind([custom("$w"), custom("$v", { name: "w" })]);
  assert.throws(() => interpolateQuery("$v", cyclic), /Variable \$v: .* cycle/);
});

test("variables without values are found, and among them the one that the others depend on", async () => {
  const query = (name: string, text: string, rest = {}) => ({ name, type: "query", query: text, ...rest });
  const list = [
    query("job", "label_values(job)", { includeAll: true }),
    query("pod", 'label_values(up{job="$job"}, pod)'),
    query("zone", "label_values(zone)", { staticOptions: [{ text: "Any", value: ".*" }] }),
  ];
  const context = { dashboard: readDashboard({ templating: { list } }), range: rangeOf("now-1h") };
  const bindings = await bindVariables({ ...context, ask: async () => [] as never }, new URLSearchParams());
  assert.deepEqual(emptyVariables(bindings), list.slice(0, 2));
  assert.deepEqual(independent(emptyVariables(bindings)), [list[0]]);
});

test("a regular expression filters and extracts options", () => {
  const options = extracted(["n10:80", "n9:80", "n9:81", "other"], "/(.*):/");
  assert.deepEqual(
    [1, 3, 8].map((sort) =>
      sorted(options, sort)
        .map(({ value }) => value)
        .join(),
    ),
    ["n10,n9", "n9,n10", "n10,n9"],
  );
  assert.deepEqual(extracted(["a=1"], "(?<text>.)=(?<value>.)"), [{ text: "a", value: "1" }]);
});

test("repeated panels wrap and push the others down", async () => {
  const { sections } = readDashboard({
    panels: [
      { id: 2, gridPos: { x: 12, y: 4, w: 12, h: 3 } },
      { id: 1, repeat: "v", maxPerRow: 2, gridPos: { x: 0, y: 0, w: 4, h: 4 } },
    ],
  });
  const { panels } = layOut(sections, await bind([custom("a,b,c", { includeAll: true })]))[0]!;
  assert.deepEqual(
    panels.map(({ key, x, y, w, bindings }) => [key, x, y, w, interpolate("$v", bindings)].join(" ")),
    ["1-a 0 0 12 a", "1-b 12 0 12 b", "1-c 0 4 12 c", "2 12 4 12 All"],
  );
});

test("a panel without a size is small among others, and only a heading can be one line high", () => {
  const sizes = (...panels: Panel[]) =>
    layOut(readDashboard({ panels }).sections, new Map())[0]!.panels.map(({ w, h }) => `${w}x${h}`);
  const gridPos = { w: 2, h: 1 };
  assert.deepEqual(sizes({}), ["12x8"]);
  assert.deepEqual(sizes({}, { type: "text", gridPos }, { type: "stat", gridPos }), ["6x3", "2x1", "2x2"]);
});

test("a panel repeats at most 100 times, also in a repeated row", async () => {
  const numbers = (count: number, name: string) => custom([...Array(count).keys()].join(), { name, includeAll: true });
  const { sections } = readDashboard({ panels: [{ type: "row", repeat: "r" }, { repeat: "p" }] });
  for (const rows of [1, 20, 150]) {
    const placed = layOut(sections, await bind([numbers(rows, "r"), numbers(150, "p")]));
    assert.equal(new Set(placed.flatMap(({ panels }) => panels.map(({ key }) => key))).size, 100);
    assert.match(placed[0]!.notes.join(), /Only the first \d+ of 150 values of \$p/);
  }
});

test("links lead to dashboards or the web, and nowhere else", async () => {
  const context = { range: rangeOf("now-1h"), bindings: await bind([custom("a&b")]) };
  assert.equal(
    linkUrl({ url: "/d/x/slug?var-w=$v", keepTime: true }, context),
    "dashboards?uid=x&var-w=a%26b&from=now-1h&to=now",
  );
  assert.equal(
    linkUrl({ url: "https://example.org/", includeVars: true }, context),
    "https://example.org/?var-v=a%26b",
  );
  for (const url of ["javascript:alert(1)", " JavaScript:1", "data:text/html,x", "//example.org", "-/quit"]) {
    assert.equal(linkUrl({ url }, context), undefined);
  }
});

test("the metrics of an expression exclude functions, labels and keywords", () => {
  const expr = `sum by (a) (rate(x{b=~"}",job='j'}[5m] offset 1h)) / on (c) group_left y:z > 1e3 or label_join(w, "d")`;
  assert.deepEqual(
    selectorsOf(expr).map(({ metric, job = "" }) => `${metric} ${job}`),
    ["x j", "y:z ", "w "],
  );
});

test("a panel's relative time ends now, unless a shift rounds it to a whole day", () => {
  for (const [timeFrom, timeShift, expected] of [
    ["now/d", "", "2026-03-31 00:00:00,2026-03-31 12:34:56"],
    ["now-1d/d", "", "2026-03-30 00:00:00,2026-03-31 12:34:56"],
    ["now/d", "1d/d", "2026-03-30 00:00:00,2026-03-30 23:59:59"],
  ] as const) {
    const [{ fromMs, toMs }] = panelRange(rangeOf("now-6h"), timeFrom, timeShift);
    assert.equal([fromMs, toMs].map((ms) => formatTime(ms, "utc")).join(), expected);
  }
});

test("a variable whose value is a built-in interval follows the panel", async () => {
  for (const [variable, interval, expected] of [
    [custom("$__interval,5m"), "", "x[1h]"],
    [custom("5m,$__range", { current: { value: "$__range" } }), "", "x[2592000s]"],
    [custom("$__rate_interval", { type: "constant" }), "$v", "x[1h15s]"],
  ] as const) {
    const bindings = await bind([variable]);
    const context = { dashboard: readDashboard({}), range: rangeOf("now-30d"), bindings, scrapeMs: 15_000 };
    assert.equal(planQueries({ targets: [{ expr: "x[$v]", interval }] }, context, 500).queries[0]!.expr, expected);
  }
});

test("LogQL does not run as PromQL, and a stack needs all its queries", () => {
  const expr = 'sum(count_over_time({job="a"}[5m]))';
  for (const datasource of ["Loki", "${DS_LOKI}", { uid: "loki-eu" }]) {
    assert.throws(() => plan({ datasource, targets: [{ expr }] }), /loki.* is not supported/i);
  }
  for (const datasource of ["Loki metrics", { type: "prometheus", uid: "loki" }]) {
    assert.equal(plan({ datasource, targets: [{ expr }] }).queries.length, 1);
  }
  const targets = [{ expr: "up" }, { datasource: { type: "loki" }, expr }];
  const fieldConfig = { defaults: { custom: { stacking: { mode: "normal" } } } };
  assert.throws(() => plan({ datasource: "-- Mixed --", targets, fieldConfig }), /"loki" of query B/);
});

test("a sort order survives the URL, and an invalid one is ignored", () => {
  const columns = [{ title: "Max" }, { title: "desc:a:b" }];
  for (const { title } of columns) {
    for (const isDescending of [false, true]) {
      assert.deepEqual(parseSorting(formatSorting({ title, isDescending }), columns), { title, isDescending });
    }
  }
  for (const value of ["", "Max", "up:Max", "asc:Removed"]) assert.equal(parseSorting(value, columns), undefined);
});

/** Both metrics have samples in the range, but only `young` has a value, in the five minutes up to `NOW_MS`. */
function absenceOf(exprs: string[], from: string, to = "now", nowMs = NOW_MS) {
  const range = resolveRange(from, to, nowMs, "utc")!;
  const context = { dashboard: readDashboard({}), range, bindings: new Map(), scrapeMs: 15_000 };
  const ask: Ask = async (path, { query, time = nowMs / 1000 }) => {
    const ageMs = NOW_MS - 1000 * Number(time);
    const result = query === "young" && ageMs >= 0 && ageMs < 300_000 ? [{ metric: {}, value: [time, "1"] }] : [];
    return (path === "query" ? { resultType: "vector", result } : ["young", "ended"]) as never;
  };
  return explainAbsence(planQueries({ targets: exprs.map((expr) => ({ expr })) }, context, 500), ask);
}

test("samples after the last step are found for any query and any end of the range", async () => {
  const live = { recentRange: { from: "now-5m", to: "now" } };
  assert.deepEqual(await absenceOf(["ended", "young"], "now-30d"), live);
  assert.deepEqual(await absenceOf(["young"], "now/M", "now/M"), live);
  assert.deepEqual(await absenceOf(["young"], "now-30d", String(NOW_MS), NOW_MS + 3_600_000), {
    recentRange: { from: String(NOW_MS - 300_000), to: String(NOW_MS) },
  });
});

test("an empty panel names a step that is long enough to skip a series", async () => {
  assert.deepEqual(await absenceOf(["ended"], "now-30d"), { longStepMs: 3_600_000 });
  assert.deepEqual(await absenceOf(["ended"], "now-1h"), {});
  assert.deepEqual(await absenceOf(["other"], "now-30d"), { missing: "other" });
});

test("base filters limit only the suggestions of Grafana, unless they have an origin", () => {
  const baseFilters = [
    { key: "job", operator: "=", value: "a" },
    { key: "zone", operator: "=", value: "b", origin: "dashboard" },
  ];
  const list = [{ name: "f", type: "adhoc", baseFilters }];
  assert.equal(plan({}, "now-1h", { templating: { list } }).filter, '{zone="b"}');
});

test("an ad hoc variable of schema v2 filters only its own data source", () => {
  const filtering = (group: string) => ({
    kind: "AdhocVariable",
    group,
    spec: { name: group, filters: [{ key: "source", operator: "=", value: group }] },
  });
  const file = { title: "Filtered", elements: {}, variables: ["loki", "prometheus"].map(filtering) };
  assert.equal(plan({}, "now-1h", file).filter, '{source="prometheus"}');
});

test("a pie chart or a calculated heatmap needs all of its queries", () => {
  const targets = [{ expr: "up" }, { datasource: { type: "loki" }, expr: "{a='b'}" }];
  for (const panel of [{ type: "piechart" }, { type: "heatmap", options: { calculate: true } }]) {
    assert.throws(() => plan({ ...panel, targets }), /"loki"/);
  }
});
