// The conversion of old panels, old layouts, schema v2 and HTML, and what a damaged file does to it.

import assert from "node:assert/strict";
import { test } from "node:test";
import { readDashboard } from "../../src/pages/dashboards/model/dashboard";
import { display, readingsOf, thresholdsOf } from "../../src/pages/dashboards/model/fields";
import { withoutHtml, wordsOf } from "../../src/pages/dashboards/model/html";
import { layOut } from "../../src/pages/dashboards/model/layout";
import { align, linesOf, plotLines } from "../../src/pages/dashboards/model/lines";
import { type DashboardFile, type Panel, text } from "../../src/pages/dashboards/model/schema";
import { resolveRange } from "../../src/pages/dashboards/model/time_range";
import { bindVariables } from "../../src/pages/dashboards/model/variables";
import { panelFrames, result } from "../rig/dashboard_results";
import { element, GRAPH, OLD, OLD_TABLE, SINGLE_STAT, V2 } from "../rig/old_dashboard_files";

const read = (file: object) => readDashboard(file as DashboardFile);
const panelsOf = (file: object) => read(file).sections.flatMap(({ panels }) => panels);
const converted = (panel: object) => panelsOf({ panels: [panel] })[0]!;

const QUEUES = [
  result({ legend: "{{q}}" }, { "q=mail": [1024, 3072], "q=old": [7, 7], "q=jobs": [1, 2], "q=idle": [0, 0] }),
];

function reading(panel: Panel, values: number[]): string {
  const [first] = readingsOf(panelFrames([result({}, { "": values })], panel), panel.options?.reduceOptions);
  return `${first!.text} ${first!.colour}`;
}

test("a graph's own decimals apply to its legend", () => {
  const graph = converted({ type: "graph", decimals: 2, yaxes: [{ format: "none", decimals: 0 }] });
  const [line] = linesOf(panelFrames(QUEUES, graph));
  assert.equal(display(line!.field, 7).text, "7.00");
});

test("a graph keeps its axes, stack, overrides, legend and thresholds", () => {
  const graph = converted(GRAPH);
  assert.deepEqual([graph.type, graph.options?.legend?.calcs], ["timeseries", ["avg", "current"]]);
  const all = linesOf(panelFrames(QUEUES, graph));
  const { lines, axes } = plotLines(all, align(all).values);
  assert.deepEqual(
    lines.map(({ values, axis }) => `${values} on ${axis}`),
    ["1024,3072 on 0", "-7,-7 on 1", "1025,3074 on 0", "1025,3074 on 0"],
  );
  assert.deepEqual(
    axes.map((it) => [it.min, it.isRight, it.isLogarithmic, it.thresholds!.length]),
    [
      [0, false, false, 2],
      [undefined, true, true, 0],
    ],
  );
  assert.deepEqual(
    all.map(({ field }) => field.config.custom?.hideFrom?.legend ?? display(field, 2048).text),
    ["2 KiB", "2048.0", "2 KiB", true],
  );
  assert.equal(all[0]!.colour, "#0000ff");
  assert.deepEqual(
    thresholdsOf(all[0]!.field).map((it) => `${it.value} ${it.isTransparent}`),
    ["-Infinity false", "100 true", "4000 false"],
  );
  assert.equal(converted({ ...GRAPH, percentage: true }).fieldConfig?.defaults?.custom?.stacking?.mode, "percent");
});

test("a single stat keeps its calculation, unit, thresholds and mappings", () => {
  for (const [changes, expected] of [
    [{}, "3.0 KiB #ffaa00"],
    [{ valueName: undefined }, "1.5 KiB #ffaa00"],
    [{ valueName: "current", format: "none", postfix: " jobs" }, "2.0 jobs #00aa00"],
    [{ valueName: "current", valueMaps: [{ value: "2", text: "Two" }] }, "Two #00aa00"],
    [{ mappingType: 2, rangeMaps: [{ from: "3000", to: "4000", text: "Busy" }] }, "Busy #ffaa00"],
    [{ valueName: "last_time", format: "dateTimeAsIso" }, "1970-01-01 00:00:01 #ffaa00"],
  ] as const) {
    assert.equal(reading(converted({ ...SINGLE_STAT, ...changes }), [3072, 2]), expected);
  }
});

test("the options and mappings of Grafana 6 and 7 are converted", () => {
  const thresholds = [{ color: "#00ff00" }, { value: 3, color: "#ff0000" }];
  const mappings = [
    { type: 2, from: "0", to: "9", text: "Few" },
    { type: 1, value: "4", text: "Four" },
  ];
  for (const [settings, expected] of [
    [{ options: { fieldOptions: { calcs: ["max"], defaults: { unit: "s", thresholds } } } }, "4 s #ff0000"],
    [{ options: { valueOptions: { stat: "avg", unit: "s" }, thresholds } }, "2.50 s #00ff00"],
    [{ fieldConfig: { defaults: { mappings, thresholds: { steps: thresholds } } } }, "Four #ff0000"],
  ] as const) {
    assert.equal(reading(converted({ type: "gauge", ...settings }), [1, 4]), expected);
  }
});

test("the first matching style of an old table applies, and a current table ignores styles", () => {
  const { fields } = panelFrames(
    [result({ format: "table" }, { "queue=idle&id=200": [2048] })],
    converted(OLD_TABLE),
  )[0]!;
  const visible = fields.filter(({ config }) => !config.custom?.hidden);
  assert.deepEqual(
    visible.map((it) => `${it.title} ${display(it, it.values[0]!).text}`),
    ["id 200", "queue Unused", "Size 2 KiB"],
  );
  assert.equal(panelsOf({ schemaVersion: 39, panels: [OLD_TABLE] })[0]!.transformations, undefined);
});

test("old rows keep their sizes, and have headers only if one needs it", () => {
  const [first] = layOut(read(OLD).sections, new Map());
  assert.deepEqual(
    first!.panels.slice(0, 2).map(({ x, w, h }) => [x, w, h]),
    [
      [0, 8, 4],
      [8, 4, 4],
    ],
  );
  assert.equal(first!.row?.hideHeader, true);
  assert.equal(read({ rows: [...OLD.rows, { showTitle: true }] }).sections[0]!.row?.hideHeader, false);
});

test("a panel can reuse the queries of another", () => {
  const source = { id: 4, type: "stat", targets: [{ expr: "up" }], transformations: [{ id: "merge" }] };
  const copy = { type: "table", datasource: "-- Dashboard --", targets: [{ panelId: 4, withTransforms: true }] };
  const { datasource, targets, transformations } = panelsOf({ panels: [source, copy] })[1]!;
  assert.deepEqual([datasource, targets, transformations], [undefined, source.targets, source.transformations]);
});

async function placed(file: object): Promise<string[]> {
  const dashboard = read(file);
  const context = { dashboard, range: resolveRange("now-1h", "now", 1e12, "utc")! };
  const bindings = await bindVariables(
    { ...context, ask: async () => ["jobs", "mail"] as never },
    new URLSearchParams(),
  );
  return layOut(dashboard.sections, bindings).flatMap(({ row, panels }) =>
    panels.map(({ panel, x, w, bindings }) =>
      [
        text(row?.title),
        text(panel.title),
        x,
        w,
        bindings.get("queue")?.selected[0]?.value,
        panel.obstacle?.message,
      ].join("|"),
    ),
  );
}

test("the tabs and rows of schema v2 become rows", async () => {
  assert.deepEqual(await placed(V2), [
    "Legends|Ended|0|12|mail|",
    "Legends|Zero|12|12|mail|",
    "Queues|Bars|0|12|mail|",
    "Queues|States|12|12|mail|",
    "Queues / $queue|Size of $queue|0|24|mail|",
    "Queues / $queue|Size of $queue|0|24|jobs|",
  ]);
  assert.deepEqual([read(V2).from, read(V2).refresh], ["now-30m", "1m"]);
});

test("v2alpha1 names its plugins in other places", () => {
  const queries = [{ spec: { refId: "B", hidden: true, query: { kind: "loki", spec: { expr: "{}" } } } }];
  const spec = { vizConfig: { kind: "stat" }, data: { spec: { queries, transformations: [{ kind: "merge" }] } } };
  const { type, targets, transformations } = panelsOf({ elements: { a: { spec } } })[0]!;
  assert.deepEqual([type, transformations], ["stat", [{ id: "merge" }]]);
  assert.deepEqual(targets, [{ expr: "{}", refId: "B", hide: true, datasource: { type: "loki", uid: undefined } }]);
});

test("a tab can add a variable, but not redefine one", async () => {
  const layout = { spec: { items: [{ spec: { element: { name: "a" } } }] } };
  const tab = (query: string) => ({
    spec: { layout, variables: [{ kind: "CustomVariable", spec: { name: "queue", query } }] },
  });
  const file = { elements: { a: element("A", "stat", {}) }, layout: { spec: { tabs: ["x", "x", "y"].map(tab) } } };
  const refusal = "A row or tab that redefines the variable $queue is not supported.";
  assert.deepEqual(await placed(file), ["|A|0|24|x|", "|A|0|24|x|", `|A|0|24|x|${refusal}`]);
});

/** Copies of a value, in each of which one part is missing or has another type. */
function* damaged(value: unknown): Generator<unknown> {
  yield* [undefined, null, -1, "x", true, [null, 1], { toString: 1, valueOf: 1 }];
  if (typeof value !== "object" || value === null) return;
  for (const [key, part] of Object.entries(value)) {
    for (const variant of damaged(part)) yield Object.assign(structuredClone(value), { [key]: variant });
  }
}

test("a damaged panel affects no other", async () => {
  const intact = element("Intact", "stat", {});
  const stat = { type: "stat", title: "Intact" };
  const common = {
    id: 1,
    gridPos: { x: 0, y: 0, w: 1, h: 1 },
    repeat: "v",
    maxPerRow: 1,
    obstacle: 1,
    libraryPanel: { name: "a" },
  };
  const files = [
    ...[common, GRAPH, SINGLE_STAT, OLD_TABLE].flatMap((it) => [...damaged(it)]).map((it) => ({ panels: [it, stat] })),
    ...[...damaged({ height: 1, panels: [{ ...common, span: 1 }] })].map((row) => ({
      rows: [row, { panels: [stat] }],
    })),
    ...[...damaged(V2.elements.bars)].map((bars) => ({ elements: { bars, intact } })),
    ...[...damaged({ layout: V2.layout.spec.tabs[1]!.spec.layout, variables: V2.variables })].map((rest) => ({
      ...Object(rest),
      elements: { intact },
      layout: {
        spec: {
          rows: [
            { spec: rest },
            { spec: { layout: { spec: { items: [{ spec: { element: { name: "intact" } } }] } } } },
          ],
        },
      },
    })),
  ];
  for (const file of files)
    assert(
      (await placed(file)).some((it) => /\|Intact\|.*\|$/.test(it)),
      JSON.stringify(file),
    );
});

test("HTML is reduced to its words, and Markdown's code and placeholders stay", () => {
  const unseen = "<style>p {}</style><!-- x --><x-y z=1>";
  const html = `${unseen}<h1 title="a>b">CPU</h1><td>1</td><td>&lt;b&gt;&#x41;&#99999999;</td>`;
  assert.equal(wordsOf(html).replace(/\s+/g, " ").trim(), "CPU 1 <b>A&#99999999;");
  assert.equal(withoutHtml("<b>Run</b> `<b>` for <pod> if a < b"), "Run `<b>` for <pod> if a < b");
});

test("a row of schema v2 repeats for a variable with a custom value for All", async () => {
  const spec = { name: "queue", query: "mail,jobs", includeAll: true, allValue: ".*" };
  const layout = { spec: { items: [{ spec: { element: { name: "a" } } }] } };
  const file = {
    elements: { a: element("A", "stat", {}) },
    variables: [{ kind: "CustomVariable", spec }],
    layout: { spec: { rows: [{ spec: { layout, repeat: { value: "queue" } } }] } },
  };
  assert.deepEqual(await placed(file), ["|A|0|24|mail|", "|A|0|24|jobs|"]);
});
