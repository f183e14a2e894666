// Grafana's calculations, which reduce a field to one value.

import type { Value } from "./frames";
import { own, Unsupported } from "./schema";

export interface Reducer {
  title: string;
  reduce: (values: Value[]) => Value;
  /** Replaces the unit of the field in a legend. */
  unit?: string;
}

const isPresent = (value: Value) => value !== null && !Number.isNaN(value);
const numbersOf = (values: Value[]) => values.filter((it): it is number => typeof it === "number" && isPresent(it));
const sum = (numbers: number[]) => numbers.reduce((a, b) => a + b, 0);
const min = (numbers: number[]) => numbers.reduce((a, b) => Math.min(a, b));
const max = (numbers: number[]) => numbers.reduce((a, b) => Math.max(a, b));
const mean = (numbers: number[]) => sum(numbers) / numbers.length;
const difference = (numbers: number[]) => numbers.at(-1)! - numbers[0]!;

function median(numbers: number[]): number {
  const sorted = numbers.toSorted((a, b) => a - b);
  return mean(sorted.slice((sorted.length - 1) >> 1, (sorted.length >> 1) + 1));
}

function variance(numbers: number[]): number {
  const average = mean(numbers);
  return mean(numbers.map((it) => (it - average) ** 2));
}

const steps = (numbers: number[]) => numbers.slice(1).map((it, i) => it - numbers[i]!);

/** The increase of a counter. Grafana leaves out each decrease and the step after it. */
function delta(numbers: number[]): number {
  return sum(steps(numbers).filter((step, i, all) => step >= 0 && !(all[i - 1]! < 0)));
}

const smallest = (numbers: number[]) => (numbers.length > 0 ? min(numbers) : null);
const withoutGaps = (values: Value[]) => values.filter((value) => value !== null);

/** The result has no unit. */
function counting(title: string, count: (values: Value[]) => number | boolean): Reducer {
  return { title, reduce: (values) => Number(count(values)), unit: "none" };
}

/** Skips gaps and NaN. */
function numeric(title: string, reduce: (numbers: number[]) => number | null): Reducer {
  return {
    title,
    reduce(values) {
      const numbers = numbersOf(values);
      return numbers.length > 0 ? reduce(numbers) : null;
    },
  };
}

const REDUCERS: Record<string, Reducer> = {
  lastNotNull: { title: "Last *", reduce: (values) => values.findLast(isPresent) ?? null },
  firstNotNull: { title: "First *", reduce: (values) => values.find(isPresent) ?? null },
  last: { title: "Last", reduce: (values) => values.at(-1) ?? null },
  first: { title: "First", reduce: (values) => values[0] ?? null },
  min: numeric("Min", min),
  max: numeric("Max", max),
  mean: numeric("Mean", mean),
  median: numeric("Median", median),
  sum: { title: "Total", reduce: (values) => sum(numbersOf(values)) },
  range: numeric("Range", (numbers) => max(numbers) - min(numbers)),
  diff: numeric("Difference", difference),
  diffperc: {
    ...numeric("Difference percent", (numbers) => (100 * difference(numbers)) / numbers[0]!),
    unit: "percent",
  },
  delta: numeric("Delta", delta),
  step: numeric("Step", (numbers) => smallest(steps(numbers))),
  logmin: numeric("Min (above zero)", (numbers) => smallest(numbers.filter((it) => it > 0))),
  variance: numeric("Variance", variance),
  stdDev: numeric("StdDev", (numbers) => Math.sqrt(variance(numbers))),
  count: counting("Count", (values) => withoutGaps(values).length),
  countAll: counting("Count all", (values) => values.length),
  distinctCount: counting("Distinct Count", (values) => new Set(withoutGaps(values)).size),
  changeCount: counting(
    "Change Count",
    (values) => withoutGaps(values).filter((it, i, all) => i > 0 && it !== all[i - 1]).length,
  ),
  allIsNull: { ...counting("All Nulls", (values) => numbersOf(values).length === 0), unit: "bool" },
  allIsZero: {
    ...counting("All Zeros", (values) => new Set(numbersOf(values)).size === 1 && numbersOf(values)[0] === 0),
    unit: "bool",
  },
  allValues: { title: "All values", reduce: (values) => values.join(", ") },
  uniqueValues: { title: "All unique values", reduce: (values) => [...new Set(values)].join(", ") },
};

/** The percentiles `p1` to `p99` are values of the field, without interpolation. */
function percentile(id: string): Reducer | undefined {
  const rank = Number(/^p([1-9]\d?)$/.exec(id)?.[1]);
  if (!rank) return undefined;
  const ending = (Math.floor(rank / 10) !== 1 && ["th", "st", "nd", "rd"][rank % 10]) || "th";
  const select = (numbers: number[]) =>
    numbers.toSorted((a, b) => a - b)[Math.round((numbers.length - 1) * (rank / 100))]!;
  return numeric(`${rank}${ending} %`, select);
}

const OLD_NAMES = { avg: "mean", current: "lastNotNull", total: "sum" };

export function findReducer(id: string): Reducer | undefined {
  return own(REDUCERS, own(OLD_NAMES, id) ?? id) ?? percentile(id);
}

export function requireReducer(id: string): Reducer {
  const reducer = findReducer(id);
  if (!reducer) throw new Unsupported(`The calculation "${id}"`);
  return reducer;
}

export function reduce(id: string, values: Value[]): Value {
  return requireReducer(id).reduce(values);
}
