// Query results for the tests of the dashboards' model, and what the model makes of them.

import { styleFrames } from "../../src/pages/dashboards/model/fields";
import { displayName, type Frame, framesOf, type Result, rowNumbers } from "../../src/pages/dashboards/model/frames";
import type { Query } from "../../src/pages/dashboards/model/queries";
import type { FieldConfig, Override, Panel, Transformation } from "../../src/pages/dashboards/model/schema";
import { transform } from "../../src/pages/dashboards/model/transformations";
import type { Sample } from "../../src/pages/query/result";

/** Each key has the labels of a series, as in `pod=a&code=200`. The values are one step apart. */
export function result(settings: Partial<Query>, values: Record<string, (number | null)[]>): Result {
  const grid = { startMs: 0, endMs: 0, stepMs: 1000 };
  const query = { refId: "A", expr: "expr", legend: "", format: "", isInstant: false, grid, ...settings };
  const series = Object.entries(values).map(([labels, numbers]) => ({
    labels: Object.fromEntries(new URLSearchParams(labels)),
    samples: numbers.flatMap((it, i): Sample[] => (it === null ? [] : [[(i * query.grid.stepMs) / 1000, String(it)]])),
  }));
  return { query, series };
}

export function rowsOf(frame: Frame): string[] {
  const rows = rowNumbers(frame).map((row) => frame.fields.map(({ values }) => values[row]).join());
  return [frame.fields.map((field) => displayName(field, frame)).join(), ...rows];
}

export const table = (results: Result[], ...steps: Transformation[]) =>
  transform(framesOf(results), steps, new Map()).flatMap(rowsOf);

export function panelFrames(results: Result[], panel: Panel) {
  const frames = transform(framesOf(results), panel.transformations, new Map());
  return styleFrames(frames, panel, new Map(), { palette: ["#000000"], zone: "utc" });
}

export function styled(results: Result[], defaults: FieldConfig = {}, overrides: Override[] = []) {
  return panelFrames(results, { fieldConfig: { defaults, overrides } });
}
