// Turns classic and native histograms into the rows of a heatmap.

import type { Grid } from "./panel_state";
import { instantsOf, parseValue, type Series, stepOf, valuesOnGrid } from "./result";

/** More rows than this would be thinner than a few pixels. */
export const ROWS_MAX = 80;

export interface HeatmapRow {
  lower: number;
  upper: number;
  /** The observations in this bucket at each instant, summed over all series. `null` is a gap. */
  values: (number | null)[];
}

/** The rows, lowest bucket first; none if the result has no histogram. Native histograms take precedence. */
export function heatmapOf(series: Series[], grid: Grid): HeatmapRow[] {
  const native = nativeRows(series, grid);
  return merged(native.length > 0 ? native : classicRows(series, grid));
}

/** The position of a value on an axis on which row `i` spans `i` to `i + 1`. */
export function rowPosition(rows: HeatmapRow[], value: number): number {
  const row = rows.findIndex(({ upper }) => value <= upper);
  return row < 0 ? rows.length : row + 0.5;
}

/** Series may have different buckets, so each distinct bound starts a row, and a wider bucket is shared evenly. */
function rowsBetween(bounds: Set<number>, grid: Grid) {
  const sorted = [...bounds].sort((a, b) => a - b);
  const positions = new Map(sorted.map((bound, i) => [bound, i]));
  const gaps = instantsOf(grid).map(() => null);
  const rows: HeatmapRow[] = sorted.slice(1).map((upper, i) => ({ lower: sorted[i]!, upper, values: [...gaps] }));
  const add = (lower: number, upper: number, step: number, count: number) => {
    const end = Math.max(1, positions.get(upper)!);
    // A zero bucket can have no width.
    const covered = rows.slice(Math.min(positions.get(lower)!, end - 1), end);
    for (const { values } of covered) values[step] = (values[step] ?? 0) + count / covered.length;
  };
  return { rows, add };
}

function nativeRows(series: Series[], grid: Grid): HeatmapRow[] {
  const cells = series.flatMap(({ samples }) =>
    samples.flatMap(([seconds, value]) =>
      (typeof value === "string" ? [] : (value.buckets ?? [])).map(([, lower, upper, count]) => ({
        step: stepOf(seconds, grid),
        lower: parseValue(lower),
        upper: parseValue(upper),
        count: parseValue(count),
      })),
    ),
  );
  const { rows, add } = rowsBetween(new Set(cells.flatMap(({ lower, upper }) => [lower, upper])), grid);
  for (const { lower, upper, step, count } of cells) if (Number.isFinite(count)) add(lower, upper, step, count);
  return rows;
}

/** The buckets of a classic histogram are cumulative, so each loses the count of the one below it. */
function classicRows(series: Series[], grid: Grid): HeatmapRow[] {
  const histograms = new Map<string, { upper: number; values: (number | null)[] }[]>();
  for (const one of series) {
    const { le, ...others } = one.labels;
    const upper = le ? parseValue(le) : NaN;
    if (Number.isNaN(upper)) continue;
    const key = JSON.stringify(others);
    if (!histograms.has(key)) histograms.set(key, []);
    histograms.get(key)!.push({ upper, values: valuesOnGrid(one, grid) });
  }
  const uppers = [...histograms.values()].flat().map(({ upper }) => upper);
  const { rows, add } = rowsBetween(new Set([-Infinity, ...uppers]), grid);
  for (const buckets of histograms.values()) {
    const below = instantsOf(grid).map(() => ({ bound: -Infinity, count: 0 }));
    for (const { upper, values } of buckets.sort((a, b) => a.upper - b.upper)) {
      for (const [step, count] of values.entries()) {
        if (count === null) continue;
        const last = below[step]!;
        add(last.bound, upper, step, Math.max(0, count - last.count));
        below[step] = { bound: upper, count: Math.max(count, last.count) };
      }
    }
  }
  return rows;
}

function merged(rows: HeatmapRow[]): HeatmapRow[] {
  const size = Math.max(1, Math.ceil(rows.length / ROWS_MAX));
  return Array.from({ length: Math.ceil(rows.length / size) }, (_, i) =>
    rows.slice(i * size, (i + 1) * size).reduce((low, high) => ({
      lower: low.lower,
      upper: high.upper,
      values: low.values.map((value, step) => (value === null ? high.values[step]! : value + (high.values[step] ?? 0))),
    })),
  );
}
