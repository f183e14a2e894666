// The transformations that reshape, filter and calculate, and the values of legends, pie charts and heatmaps.

import assert from "node:assert/strict";
import { test } from "node:test";
import { countInBuckets } from "../../src/pages/dashboards/model/buckets";
import { readingsOf } from "../../src/pages/dashboards/model/fields";
import { displayName, framesOf } from "../../src/pages/dashboards/model/frames";
import { legendValue, withGaps } from "../../src/pages/dashboards/model/gaps";
import { align, linesOf } from "../../src/pages/dashboards/model/lines";
import { requireReducer } from "../../src/pages/dashboards/model/reducers";
import type { FieldConfig, Panel } from "../../src/pages/dashboards/model/schema";
import { slicesOf } from "../../src/pages/dashboards/model/slices";
import { panelFrames, result, rowsOf, styled, table } from "../rig/dashboard_results";

const SERIES = [
  result({ legend: "{{pod}}" }, { "pod=a": [1, 3] }),
  result({ legend: "{{pod}}", refId: "B" }, { "pod=b": [null, 10] }),
];
const PODS = [result({ format: "table" }, { "pod=a&code=200": [5], "pod=a&code=500": [1], "pod=b&code=200": [7] })];

test("series are reduced, reshaped and calculated with", () => {
  const cases: [id: string, options: object, expected: string][] = [
    ["reduce", { reducers: ["mean", "last"] }, "Field,Mean,Last a,2,3 b,10,10"],
    ["reduce", { labelsToFields: true }, "Field,pod,Max Value,a,3 Value,b,10"],
    ["reduce", { mode: "reduceFields", reducers: ["sum"] }, "a 4 b 10"],
    ["seriesToRows", {}, "Time,Metric,Value 1000,a,3 1000,b,10 0,a,1"],
    ["prepareTimeSeries", { format: "wide" }, "Time,a,b 0,1, 1000,3,10"],
    ["prepareTimeSeries", { format: "long" }, "Time,Value,pod 0,1,a 1000,3,a 1000,10,b"],
    ["labelsToFields", { mode: "rows" }, "label,value pod,a label,value pod,b"],
    ["timeSeriesTable", { A: { stat: "min" } }, "pod,Trend #A a,1 pod,Trend #B b,10"],
    ["filterByRefId", { exclude: "A" }, "Time,b 1000,10"],
    ["concatenate", {}, "Time 1,a,Time 2,b 0,1,1000,10 1000,3,,"],
    ["calculateField", {}, "Time,a,b,Total 0,1,,1 1000,3,10,13"],
    ["calculateField", { reduce: { reducer: "max", include: ["a"] }, replaceFields: true }, "Time,Max 0,1 1000,3"],
    ["calculateField", { mode: "cumulativeFunctions", alias: "n", replaceFields: true }, "Time,n 0,1 1000,4"],
    [
      "calculateField",
      { mode: "binary", binary: { left: "b", right: "2" }, replaceFields: true },
      "Time,b + 2 1000,12",
    ],
  ];
  for (const [id, options, expected] of cases) assert.equal(table(SERIES, { id, options }).join(" "), expected, id);
});

test("tables are filtered, converted and reshaped", () => {
  const where = (fieldName: string, id: string, options: object) => ({ fieldName, config: { id, options } });
  const filters = [where("Value", "greater", { value: "4" }), where("pod", "equal", { value: "a" })];
  const fields = { pod: { operation: "groupby" }, code: { operation: "aggregate", aggregations: ["uniqueValues"] } };
  const share = { mode: "unary", unary: { operator: "percent", fieldName: "Value" }, timeSeries: false };
  const cases: [id: string, options: object, expected: string][] = [
    ["filterByValue", { filters, match: "all" }, "Time,code,pod,Value 0,200,a,5"],
    ["filterByValue", { filters, match: "any", type: "exclude" }, "Time,code,pod,Value"],
    ["filterByValue", { filters: [where("code", "regex", { value: "^5" })] }, "Time,code,pod,Value 0,500,a,1"],
    ["partitionByValues", { fields: ["pod"] }, "Time,code,a 0,200,5 0,500,1 Time,code,b 0,200,7"],
    ["limit", { limitField: "-1" }, "Time,code,pod,Value 0,200,b,7"],
    ["groupBy", { fields }, "pod,code (uniqueValues) a,200, 500 b,200"],
    ["calculateField", { ...share, replaceFields: true }, `percent(Value) ${5 / 13} ${1 / 13} ${7 / 13}`],
  ];
  for (const [id, options, expected] of cases) assert.equal(table(PODS, { id, options }).join(" "), expected, id);

  const names = table(PODS, { id: "prepareTimeSeries", options: { format: "multi" } }).filter((it) => it[0] === "T");
  assert.deepEqual(names.slice(1), ['Time,{code="500", pod="a"}', 'Time,{code="200", pod="b"}']);
  const conversions = [{ targetField: "code", destinationType: "number" }];
  const sums = table(PODS, { id: "convertFieldType", options: { conversions } }, { id: "calculateField" });
  assert.equal(sums[1], "0,200,a,5,205");
  assert.deepEqual(table(SERIES, { id: "reduce" }, { id: "transpose" }), ["Field,a,b", "Max,3,10"]);
});

test("a transformation with a filter leaves the other frames in their place", () => {
  const step = { id: "reduce", filter: { id: "byRefId", options: "B" } };
  assert.deepEqual(table(SERIES, step), ["Time,a", "0,1", "1000,3", "Field,Max", "b,10"]);
});

test("a query can provide the settings of other fields", () => {
  const shares = (id: string, options: object, results = SERIES) =>
    readingsOf(panelFrames(results, { transformations: [{ id, options }] })).map((it) => `${it.title} ${it.share}`);
  const mappings = [{ fieldName: "b", handlerKey: "max" }];
  assert.deepEqual(shares("configFromData", { configRefId: "B", mappings }), ["a 0.3"]);
  const disks = [result({ format: "table" }, { "disk=a&max=10": [5], "disk=b&max=4": [1] })];
  assert.deepEqual(shares("rowsToFields", {}, disks), ["a 0.5", "b 0.25"]);
});

function lineOf(values: (number | null)[], config: FieldConfig = {}) {
  return withGaps(linesOf(styled([result({}, { "": values })], config))[0]!, { fromMs: 0, toMs: 4500 });
}

test("a legend sees the steps at which a series has no sample", () => {
  const calcs = ["first", "last", "lastNotNull", "min", "mean"];
  const ended = [null, 6, null, 9];
  for (const [values, config, expected] of [
    [[1, 2, 3, 4, 5], { noValue: "0" }, [1, 5, 5, 1, 3]],
    [[null, 2, 3, 4, 5], { noValue: "0" }, [2, 5, 5, 2, 3.5]],
    [ended, {}, [null, null, 9, 6, 7.5]],
    [ended, { noValue: "N/A" }, [null, null, 9, 6, 7.5]],
    [ended, { noValue: "0" }, [0, 0, 0, 0, 3]],
    [ended, { nullValueMode: "null as zero" }, [null, null, 0, 0, 3]],
    [[1, 2, 3, Infinity, NaN], { noValue: "0" }, [1, null, 3, 1, 2]],
  ] as const) {
    const line = lineOf([...values], config);
    assert.deepEqual(
      calcs.map((id) => legendValue(line, requireReducer(id), calcs.length)),
      expected,
    );
  }
});

test("a line crosses the gaps that its settings allow", () => {
  const drawn = (spanNulls: boolean | number) =>
    align([lineOf([1, null, 2, null, null, 3], { custom: { spanNulls } })]);
  assert.deepEqual(
    [false, 2000, true].map((it) => drawn(it).values.join()),
    ["1,,2,,3", "1,2,,3", "1,2,3"],
  );
});

test("a pie is divided among its positive values, the largest first", () => {
  const slices = (panel: Panel, results = PODS) =>
    slicesOf(panelFrames(results, panel), panel, ["#111111", "#222222"]).map(
      ({ title, percent, start, colour }) => `${title} ${percent} ${start} ${colour}`,
    );
  const results = [result({ format: "table" }, { "pod=a": [1], "pod=b": [3], "pod=c": [-2] })];
  const red = { matcher: { id: "byName", options: "c" }, properties: [{ id: "color", value: { fixedColor: "#f00" } }] };
  const panel = { type: "piechart", options: { reduceOptions: { values: true } }, fieldConfig: { overrides: [red] } };
  assert.deepEqual(slices(panel, results), ["b 75% 0 #222222", "a 25% 0.75 #111111", "c 0% 1 #ff0000"]);
});

test("a heatmap counts samples in buckets of time and value", () => {
  const frames = framesOf([result({}, { "pod=a": [1, 9, 10, 0], "pod=b": [2, null, 25, NaN] })]);
  const counted = (yBuckets: object) => countInBuckets(frames, { xBuckets: { value: "2s" }, yBuckets }).flatMap(rowsOf);
  assert.deepEqual(counted({ value: "10" }), ["Time,10,20,30", "1000,3,0,0", "3000,1,1,1"]);
  assert.deepEqual(counted({ scale: { type: "log", log: 10 } }), ["Time,10,100", "1000,3,0", "3000,0,2"]);
  assert.throws(() => counted({ value: 1e-9 }), /more than 500000 cells/);
});

test("a later transformation can select a combined frame by the name that Grafana gives it", () => {
  const cases: [id: string, refId: string, expected: string][] = [
    ["joinByField", "joinByField-A-B", "Time,a,b 0,1,"],
    ["seriesToColumns", "joinByField-A-B", "Time,a,b 0,1,"],
    ["merge", "merge-A-B", "Time,Value 0,1"],
    ["reduce", "/^(?:reduce-A-B)$/", "Field,Max a,3"],
    ["seriesToRows", "seriesToRows-A-B", "Time,Metric,Value 1000,a,3"],
  ];
  for (const [id, refId, expected] of cases) {
    const first = { id: "limit", options: { limitField: 1 }, filter: { id: "byRefId", options: refId } };
    assert.equal(table(SERIES, { id }, first).join(" "), expected, id);
  }
  const second = { id: "filterByRefId", options: { include: "transpose-B" } };
  assert.deepEqual(table(SERIES, { id: "transpose" }, second), ["Field,1000", "b,10"]);
});

test("a transformation of annotations leaves the series as they are", () => {
  assert.deepEqual(table(SERIES, { id: "reduce", topic: "annotations" }), table(SERIES));
});

test("the date format of a conversion is applied, unless only the look depends on it", () => {
  const builds = [result({ format: "table" }, { "day=02/03/2026": [1_700_000_000] })];
  const convert = (targetField: string, destinationType: string, dateFormat: string) => ({
    id: "convertFieldType",
    options: { conversions: [{ targetField, destinationType, dateFormat }] },
  });
  assert.equal(table(builds, convert("Value", "time", "X"))[1], "0,02/03/2026,1700000000000");
  assert.throws(() => table(builds, convert("day", "time", "DD/MM/YYYY")), /date format "DD\/MM\/YYYY"/);
  const months = convert("Time", "string", "YYYY-MM");
  const byMonth = { id: "groupBy", options: { fields: { Time: { operation: "groupby" } } } };
  assert.deepEqual(table(builds, months), table(builds));
  assert.throws(() => table(builds, months, byMonth), /date format "YYYY-MM"/);
});

test("naming the fields of a wide frame takes linear time", () => {
  let reads = 0;
  const fields = Array.from({ length: 1000 }, (_, i) => ({
    get name() {
      reads += 1;
      return `pod ${i}`;
    },
    type: "number" as const,
    values: [i],
  }));
  assert.equal(fields.map((field) => displayName(field, { fields })).at(-1), "pod 999");
  assert(reads < 10 * fields.length, `${reads} reads`);
});
