// From query results to the values of a panel: frames, transformations, reducers, units, overrides and stacks.

import assert from "node:assert/strict";
import { test } from "node:test";
import { resolveColour } from "../../src/pages/dashboards/model/colours";
import { display, readingsOf } from "../../src/pages/dashboards/model/fields";
import { framesOf, type Result } from "../../src/pages/dashboards/model/frames";
import { align, linesOf, plotLines } from "../../src/pages/dashboards/model/lines";
import { reduce } from "../../src/pages/dashboards/model/reducers";
import type { Transformation } from "../../src/pages/dashboards/model/schema";
import { transform } from "../../src/pages/dashboards/model/transformations";
import { formatTicks, formatUnit } from "../../src/pages/dashboards/model/units";
import { result, styled, table } from "../rig/dashboard_results";

const TABLES = [
  result({ format: "table" }, { "pod=a": [1], "pod=b": [2] }),
  result({ format: "table", refId: "B" }, {}),
  result({ format: "table", refId: "C" }, { "pod=c": [30], "pod=b": [20] }),
];

test("legends use the format, the only label, the series or the expression", () => {
  for (const [legend, labels, expected] of [
    ["{{ pod }}/{{constructor}}", "pod=a", "a/"],
    ["__auto", "pod=a", "a"],
    ["", "__name__=up&pod=a", 'up{pod="a"}'],
    ["__auto", "", "expr"],
  ] as const) {
    assert.equal(table([result({ legend }, { [labels]: [1] })])[0], `Time,${expected}`);
  }
});

test("the heatmap format sorts buckets and subtracts the one below", () => {
  const buckets = result({ format: "heatmap" }, { "le=%2BInf": [10], "le=10": [9], "le=2": [4] });
  assert.deepEqual(table([buckets]), ["Time,2,10,+Inf", "0,4,5,1"]);
});

test("tables are joined and organized, and an empty one empties only an inner join", () => {
  const join = (mode: string) => ({ id: "joinByField", options: { byField: "pod", mode } });
  assert.deepEqual(table(TABLES, join("inner")), []);
  assert.deepEqual(table(TABLES.toSpliced(1, 1), join("inner")), ["pod,Time 1,Value #A,Time 2,Value #C", "b,0,2,0,20"]);
  const options = {
    excludeByName: { Time: true },
    indexByName: { "Value #C": 0 },
    renameByName: { "Value #C": "Limit" },
  };
  assert.deepEqual(table(TABLES, join("outer"), { id: "organize", options }), [
    "Limit,pod,Value #A",
    ",a,1",
    "20,b,2",
    "30,c,",
  ]);
});

test("merged tables can be calculated with and sorted", () => {
  const binary = { left: "Value #A", operator: "/", right: { matcher: { id: "byName", options: "Value #C" } } };
  assert.deepEqual(
    table(
      TABLES,
      { id: "merge" },
      { id: "calculateField", options: { mode: "binary", binary, alias: "Share" } },
      { id: "sortBy", options: { sort: [{ field: "pod", desc: true }] } },
    ),
    ["Time,pod,Value #A,Value #C,Share", "0,c,,30,", "0,b,2,20,0.1", "0,a,1,,"],
  );
  const series = [result({}, { "pod=a": [1], "pod=b": [2] })];
  assert.deepEqual(table(series, { id: "labelsToFields" }, { id: "merge" }), ["Time,Value,pod", "0,1,a", "0,2,b"]);
  assert.equal(
    table(series, { id: "renameByRegex", options: { regex: '.*"(.)".*' } }, { id: "joinByField" })[0],
    "Time,a,b",
  );
});

test("rows are grouped into a matrix or aggregated", () => {
  const requests = [
    result({ format: "table" }, { "pod=a&code=200": [5], "pod=a&code=500": [1], "pod=b&code=200": [7] }),
  ];
  const matrix = { id: "groupingToMatrix", options: { rowField: "pod", columnField: "code" } };
  assert.deepEqual(table(requests, matrix), ["pod\\code,200,500", "a,5,1", "b,7,"]);
  const fields = { pod: { operation: "groupby" }, Value: { operation: "aggregate", aggregations: ["sum"] } };
  assert.deepEqual(table(requests, { id: "groupBy", options: { fields } }), ["pod,Value (sum)", "a,6", "b,7"]);
});

test("a setting that would change values is never skipped", () => {
  for (const step of [
    { id: "regression" },
    { id: "filterByValue", options: { filters: [{ config: { id: "sounds like" } }] } },
    { id: "constructor" },
    { id: "calculateField", options: { mode: "windowFunctions" } },
    { id: "merge", filter: {} },
  ]) {
    assert.throws(() => table([], step), /is not supported/);
    assert.deepEqual(table(TABLES, { ...step, disabled: true }), table(TABLES));
  }
  assert.throws(() => reduce("mode", [1]), /"mode" is not supported/);
});

test("an unknown or invalid matcher refuses a panel only if its override could change a number", () => {
  for (const matcher of [{ id: "byMood" }, { id: "byRegexp", options: "(" }]) {
    const withProperty = (id: string) => styled(TABLES, {}, [{ matcher, properties: [{ id, value: "s" }] }]);
    assert.deepEqual(withProperty("custom.lineWidth"), styled(TABLES));
    for (const id of ["unit", "custom.transform"]) assert.throws(() => withProperty(id), /"byMood"|Invalid regular/);
  }
});

test("an override can select series by their values", () => {
  const results = [result({ legend: "{{d}}" }, { "d=zero": [0, 0], "d=none": [NaN], "d=some": [0, 5] })];
  for (const [options, expected] of [
    [{ reducer: "allIsZero", op: "gte", value: 0 }, "zero"],
    [{ reducer: "allIsNull", op: "gte", value: 0 }, "none"],
    [{ reducer: "max", op: "gte", value: 0 }, "zero,some"],
    [{ reducer: "last", value: 5 }, "some"],
  ] as const) {
    const override = { matcher: { id: "byValue", options }, properties: [{ id: "unit", value: "s" }] };
    const chosen = readingsOf(styled(results, {}, [override])).filter(({ field }) => field.config.unit === "s");
    assert.equal(chosen.map(({ title }) => title).join(), expected);
  }
});

test("reducers skip gaps and NaN", () => {
  const expected = {
    first: null,
    last: NaN,
    lastNotNull: 6,
    min: 1,
    max: 9,
    mean: 5,
    median: 5,
    sum: 20,
    range: 8,
    diff: 2,
    diffperc: 50,
    count: 5,
    countAll: 6,
    distinctCount: 5,
    step: -3,
    logmin: 1,
    variance: 8.5,
    p75: 6,
    allIsZero: 0,
  };
  for (const [id, value] of Object.entries(expected)) assert.equal(reduce(id, [null, 4, 1, 9, 6, NaN]), value, id);
  assert.equal(reduce("mean", [NaN]), null);
  assert.equal(reduce("delta", [1, 3, 0, 2, 7]), 7);
  assert.equal(reduce("changeCount", [1, 1, null, 2, 1]), 2);
});

test("units scale and round as in Grafana", () => {
  for (const [value, unit, expected] of [
    [1234.5, "none", "1235"],
    [0.012345, "", "0.0123"],
    [1_500_000, "short", "1.50 Mil"],
    [1305, "short", "1.31 K"],
    [0.2, "percentunit", "20%"],
    [1536, "bytes", "1.50 KiB"],
    [2048, "mbytes", "2 GiB"],
    [-1500, "bps", "-1.50 kb/s"],
    [1200, "reqps", "1.20K req/s"],
    [0, "s", "0 s"],
    [0.0095, "s", "9.50 ms"],
    [5400, "s", "1.50 hours"],
    [1500, "ms", "1.50 s"],
    [1, "bool_yes_no", "Yes"],
    [3, "suffix:cores", "3 cores"],
    [3, "widgets", "3 widgets"],
    [-Infinity, "bytes", "-Inf"],
    [0, "dateTimeAsIso", "1970-01-01 00:00:00"],
  ] as const) {
    assert.equal(formatUnit(value, { unit }, "utc"), expected);
  }
  assert.equal(formatUnit(0.99951, { unit: "percentunit", decimals: 3 }, "utc"), "99.951%");
  assert.deepEqual(formatTicks([0.9999, 0.99995, 1], "percentunit", "utc"), ["99.99%", "99.995%", "100%"]);
});

test("mappings come before units, and thresholds include their value", () => {
  const field = styled([result({}, { "": [1] })], {
    unit: "s",
    max: 20,
    thresholds: {
      mode: "percentage",
      steps: [
        { value: 0, color: "#00ff00" },
        { value: 50, color: "rgba(255, 0, 0, 0.9)" },
      ],
    },
    mappings: [
      { type: "value", options: { 0: { text: "Down", color: "#00f" } } },
      { type: "range", options: { from: 15, result: { text: "Slow" } } },
      { type: "special", options: { match: "null+nan", result: { text: "N/A" } } },
    ],
  })[0]!.fields[1]!;
  assert.deepEqual(
    [-1, 0, 10, 15].map((value) => display(field, value)).map(({ text, colour }) => text + colour),
    ["-1 s#00ff00", "Down#0000ff", "10 s#ff0000", "Slow#ff0000"],
  );
  assert.equal(display(field, NaN).text, "N/A");
  assert.match(resolveColour("url(https://example.org)"), /^#[\da-f]{6}$/);
});

test("overrides apply in order, to the fields that they match", () => {
  const frames = styled([result({ legend: "{{d}}" }, { "d=in": [1, 2048], "d=out": [3000] })], { unit: "bytes" }, [
    {
      matcher: { id: "byRegexp", options: "/ou/" },
      properties: [{ id: "displayName", value: "Sent ${__field.labels.d}" }],
    },
    { matcher: { id: "byName", options: "Sent out" }, properties: [{ id: "unit", value: "pps" }] },
    {
      matcher: { id: "byNames", options: { mode: "exclude", names: ["out"] } },
      properties: [{ id: "decimals", value: 1 }],
    },
    { matcher: { id: "byFrameRefID", options: "B" }, properties: [{ id: "unit", value: "s" }] },
  ]);
  assert.deepEqual(
    readingsOf(frames).map(({ title, text }) => `${title}: ${text}`),
    ["in: 2.0 KiB", "Sent out: 3 kp/s"],
  );
  assert.deepEqual(
    readingsOf(styled(TABLES), { values: true, limit: 3 }).map(({ title, text }) => title + text),
    ["a1", "b2", "c30"],
  );
});

test("a missing sample is a gap, and a longer step is not", () => {
  const coarse = result({ grid: { startMs: 0, endMs: 0, stepMs: 2000 } }, { "": [5, 6] });
  const { values } = align(linesOf(styled([result({}, { "": [1, null, 3, 4] }), coarse])));
  assert.deepEqual(values, [
    [1, null, 3, 4],
    [5, undefined, 6, null],
  ]);
});

test("stacks add up on each side of zero", () => {
  const results = [result({ legend: "{{d}}" }, { "d=a": [1, 1], "d=out": [2, 2], "d=b": [3, null] })];
  const mirror = {
    matcher: { id: "byName", options: "out" },
    properties: [{ id: "custom.transform", value: "negative-Y" }],
  };
  const heights = (mode: string) => {
    const lines = linesOf(styled(results, { custom: { stacking: { mode } } }, [mirror]));
    return plotLines(lines, align(lines).values).lines.map(({ values }) => values.join());
  };
  assert.deepEqual(heights("normal"), ["1,1", "-2,-2", "4,1"]);
  assert.deepEqual(heights("percent"), ["0.25,1", "-1,-1", "1,1"]);
});

test("a calculation does not pair unrelated rows of two tables", () => {
  const options = { mode: "binary", binary: { left: "Value #A", operator: "/", right: "Value #C" } };
  assert.throws(() => table(TABLES, { id: "calculateField", options }), /tables that are not joined/);
});

test("the size of a matrix is limited", () => {
  const pods = Object.fromEntries(Array.from({ length: 1001 }, (_, i) => [`pod=${i}&ip=${i}`, [1]]));
  const matrix = { id: "groupingToMatrix", options: { rowField: "pod", columnField: "ip" } };
  assert.throws(() => table([result({ format: "table" }, pods)], matrix), /more than 1000000 cells/);
});

test("the maximum of one line does not cut off another", () => {
  const limited = { matcher: { id: "byName", options: "a" }, properties: [{ id: "max", value: 1 }] };
  const all = linesOf(styled([result({ legend: "{{d}}" }, { "d=a": [1], "d=b": [500] })], {}, [limited]));
  const { lines, axes } = plotLines(all, align(all).values);
  assert.deepEqual(
    lines.map(({ axis }) => axes[axis!]!.max),
    [1, undefined],
  );
});

test("default mappings do not replace times", () => {
  const { fields } = styled(TABLES, { mappings: [{ type: "range", options: { from: 0, result: { text: "Up" } } }] }).at(
    -1,
  )!;
  assert.deepEqual(
    fields.map((field) => display(field, field.values[0]!).text),
    ["1970-01-01 00:00:00", "c", "Up"],
  );
});

test("a transformation that keeps only the last row of a key says so", () => {
  const repeated = result({ format: "table" }, { "pod=b&zone=x&id=1": [1], "pod=b&zone=x&id=2": [2] });
  const warningsOf = (results: Result[], step: Transformation) => {
    const warnings: string[] = [];
    transform(framesOf(results), [step], new Map(), warnings);
    return warnings.join();
  };
  const sides = [repeated, TABLES[2]!];
  const join = (mode?: string) => ({ id: "joinByField", options: { byField: "pod", mode } });
  assert.equal(table(sides, join())[1], "b,0,2,x,2,0,20");
  assert.match(warningsOf(sides, join()), /^1 row omitted: "joinByField" .* each "pod"/);
  for (const mode of ["inner", "outerTabular"]) assert.equal(warningsOf(sides, join(mode)), "");
  assert.equal(warningsOf(TABLES, join()), "");

  const matrix = (columnField: string) => ({ id: "groupingToMatrix", options: { rowField: "pod", columnField } });
  assert.match(warningsOf([repeated], matrix("zone")), /^1 row omitted: "groupingToMatrix"/);
  assert.equal(warningsOf([repeated], matrix("id")), "");
});
