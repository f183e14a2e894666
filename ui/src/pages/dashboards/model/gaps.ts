// Marks the steps without a sample in a line, as Grafana does before it draws the line and calculates its legend.

import type { Value } from "./frames";
import type { Line } from "./lines";
import { findReducer, type Reducer } from "./reducers";
import type { TimeRange } from "./time_range";

/** Gaps become the field's "No value" if that is a number. NaN and infinities become gaps. */
export function withGaps(line: Line, { fromMs, toMs }: Pick<TimeRange, "fromMs" | "toMs">): Line {
  const { field } = line;
  const { noValue, custom } = field.config;
  const stepMs = Math.max(field.stepMs ?? Infinity, Number(custom?.insertNulls) || 0);
  const gap = Number.isFinite(Number(noValue)) ? Number(noValue) : null;
  const timesMs: number[] = [];
  const values: Value[] = [];
  const fill = (startMs: number, endMs: number) => {
    for (let ms = Math.max(startMs, fromMs - stepMs); ms < Math.min(endMs, toMs); ms += stepMs) {
      timesMs.push(ms);
      values.push(gap);
    }
  };
  const firstMs = line.timesMs[0] ?? fromMs;
  if (firstMs > fromMs) fill(firstMs - Math.ceil((firstMs - fromMs) / stepMs) * stepMs, firstMs);
  for (const [row, ms] of line.timesMs.entries()) {
    const value = field.values[row] ?? gap;
    timesMs.push(ms);
    values.push(Number.isFinite(value) ? value : null);
    fill(ms + stepMs, line.timesMs[row + 1] ?? toMs);
  }
  // Grafana does not count the step at the start of the range as a gap if it is the only one.
  const skipped = Number(timesMs.length === line.timesMs.length + 1 && timesMs[0] !== firstMs);
  return { ...line, timesMs: timesMs.slice(skipped), field: { ...field, values: values.slice(skipped) } };
}

/**
 * Converted graphs can count gaps as zero. Grafana never does so for "First" and "Last", and for "First *" and
 * "Last *" only if the legend has several columns.
 */
export function legendValue({ field }: Line, reducer: Reducer, columnCount: number): Value {
  const exempt = columnCount > 1 ? ["first", "last"] : ["first", "last", "firstNotNull", "lastNotNull"];
  const isZero = field.config.nullValueMode === "null as zero" && !exempt.some((id) => findReducer(id) === reducer);
  return reducer.reduce(isZero ? field.values.map((value) => value ?? 0) : field.values);
}
