// Counts samples in buckets of time and value, for a heatmap whose queries return no histogram.

import { parseDuration } from "../../../text/duration";
import { type Field, findTime, type Frame } from "./frames";
import { reduce } from "./reducers";
import { type BucketOptions, numeric, type PanelOptions, text, Unsupported } from "./schema";
import { roundInterval } from "./time_range";

const CELLS_MAX = 500_000;

/** Numbers the buckets of an axis. A bucket includes its lower bound. */
interface Scale {
  bucketOf: (value: number) => number;
  boundOf: (bucket: number) => number;
}

const rounded = (value: number) => Number(value.toPrecision(12));
const extent = (numbers: number[]) => [Number(reduce("min", numbers)), Number(reduce("max", numbers))] as const;

/** The size that divides the values into the configured number of buckets, or else into `usualCount`. */
function evenSize(numbers: number[], { mode, value }: BucketOptions, usualCount: number): number {
  const [min, max] = extent(numbers);
  return (max - min) / Math.max(1, ((mode === "count" && numeric(value)) || usualCount) - 1);
}

function valueScale(values: number[], options: BucketOptions): Scale {
  const configured = Math.abs(numeric(options.value) ?? 0);
  if (options.scale?.type === "log") {
    const base = (options.scale.log === 10 ? 10 : 2) ** (1 / (configured || 1));
    return {
      bucketOf: (it) => Math.floor(rounded(Math.log(it) / Math.log(base))),
      boundOf: (it) => rounded(base ** it),
    };
  }
  const even = evenSize(values, options, 10) || Math.abs(values[0]!) / 10 || 1;
  const decade = 10 ** Math.floor(Math.log10(even));
  const round = decade * ([5, 2.5, 2].find((it) => it * decade <= even) ?? 1);
  const size = (options.mode !== "count" && configured) || round;
  return { bucketOf: (it) => Math.floor(rounded(it / size)), boundOf: (it) => rounded(it * size) };
}

export function countInBuckets(frames: Frame[], calculation: PanelOptions["calculation"]): Frame[] {
  const { xBuckets = {}, yBuckets = {} } = calculation ?? {};
  const samples = frames.flatMap((frame) => {
    const times = findTime(frame)?.values ?? [];
    return frame.fields
      .filter(({ type }) => type === "number")
      .flatMap(({ values }) => times.map((ms, row) => ({ ms: Number(ms), value: Number(values[row] ?? NaN) })))
      .filter(({ value }) => Number.isFinite(value) && (value > 0 || yBuckets.scale?.type !== "log"));
  });
  if (samples.length === 0) return [];
  const timesMs = samples.map(({ ms }) => ms);
  const values = samples.map(({ value }) => value);
  const queryStepMs = frames[0]!.fields.find((it) => it.stepMs)?.stepMs ?? 1000;
  const configuredMs = xBuckets.mode !== "count" && parseDuration(text(xBuckets.value));
  const stepMs = configuredMs || Math.max(queryStepMs, roundInterval(evenSize(timesMs, xBuckets, 20)));
  const { bucketOf, boundOf } = valueScale(values, yBuckets);
  const columnOf = (ms: number) => Math.floor(ms / stepMs);
  const [firstColumn, lastColumn] = extent(timesMs.map(columnOf));
  const [firstRow, lastRow] = extent(values.map(bucketOf));
  const width = lastColumn - firstColumn + 1;
  const height = lastRow - firstRow + 1;
  if (width * height > CELLS_MAX) throw new Unsupported(`A heatmap of more than ${CELLS_MAX} cells`);

  const counts = Array.from({ length: height }, () => new Array<number>(width).fill(0));
  for (const { ms, value } of samples) counts[bucketOf(value) - firstRow]![columnOf(ms) - firstColumn]! += 1;
  const middles = Array.from({ length: width }, (_, i) => (firstColumn + i + 0.5) * stepMs);
  const rows = counts.map((row, i): Field => {
    const name = String(boundOf(firstRow + i + 1));
    return { name, type: "number", values: row, lowerBound: boundOf(firstRow + i), stepMs };
  });
  return [{ fields: [{ name: "Time", type: "time", values: middles }, ...rows] }];
}
