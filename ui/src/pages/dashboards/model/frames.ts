// Query results as frames: tables whose fields have the names that Grafana's overrides and transformations refer to.

import { formatSeries, type Labels } from "../../../text/labels";
import { heatmapOf } from "../../query/heatmap";
import { instantsOf, parseValue, type Series } from "../../query/result";
import type { Query } from "./queries";
import { type FieldConfig, own, text, Unsupported } from "./schema";

export type Value = number | string | null;

export interface Field {
  name: string;
  /** The legend, or the name that a transformation has given. */
  alias?: string;
  /** Times are in milliseconds. */
  type: "time" | "number" | "string";
  values: Value[];
  labels?: Labels;
  /** For a series: a longer distance between two samples is a gap. */
  stepMs?: number;
  /** For a bucket of a histogram. */
  lowerBound?: number;
  /** For times that Grafana would have turned into texts of this format. */
  dateFormat?: string;
  /** Settings that a transformation has derived from data. They replace the panel's defaults. */
  config?: FieldConfig;
}

export interface Frame {
  refId?: string;
  fields: Field[];
}

export interface Result {
  query: Query;
  series: Series[];
}

/** A transformation can make a field of each series, so a search for each name would take quadratic time. */
const fieldsByName = new WeakMap<Field[], Map<string, Field[]>>();

/** Fields with the same name are numbered, as in `Time 1` and `Time 2` after a join. */
export function displayName(field: Field, { fields }: Frame): string {
  if (field.alias) return field.alias;
  const byName = fieldsByName.get(fields) ?? groupBy(fields, ({ name }) => name);
  fieldsByName.set(fields, byName);
  const namesakes = byName.get(field.name) ?? [];
  return namesakes.length > 1 ? `${field.name} ${namesakes.indexOf(field) + 1}` : field.name;
}

export function hasName(field: Field, frame: Frame, name: string | undefined): boolean {
  return field.name === name || displayName(field, frame) === name;
}

export function findField(frame: Frame, name: string | undefined): Field | undefined {
  return frame.fields.find((field) => hasName(field, frame, name));
}

export function rowNumbers({ fields }: Frame): number[] {
  return [...(fields[0]?.values.keys() ?? [])];
}

export function findTime({ fields }: Frame): Field | undefined {
  return fields.find(({ type }) => type === "time");
}

/** The field with only these rows. A row that does not exist is empty. */
export function pick<Picked extends Field>(field: Picked, rows: number[]): Picked {
  return { ...field, values: rows.map((row) => field.values[row] ?? null) };
}

export function pickRows(frame: Frame, rows: number[]): Frame {
  return { ...frame, fields: frame.fields.map((field) => pick(field, rows)) };
}

/** A field with the type that its values have. */
export function fieldOf(name: string, values: Value[]): Field {
  return { name, type: values.some((value) => typeof value === "string") ? "string" : "number", values };
}

const collator = new Intl.Collator("en", { numeric: true });

/** Missing values come first. */
export function compareValues(a: Value = null, b: Value = null): number {
  if (typeof a === "string" || typeof b === "string") return collator.compare(text(a), text(b));
  const rank = (value: number | null) => (value === null || Number.isNaN(value) ? -Infinity : value);
  return rank(a) - rank(b) || 0;
}

export function groupBy<T, Key>(items: T[], keyOf: (item: T) => Key): Map<Key, T[]> {
  const groups = new Map<Key, T[]>();
  for (const item of items) {
    const key = keyOf(item);
    if (!groups.has(key)) groups.set(key, []);
    groups.get(key)!.push(item);
  }
  return groups;
}

/** A query without a result becomes a frame without fields, which `transform` removes. */
export function framesOf(results: Result[], isHeatmap = false): Frame[] {
  const tables = groupBy(
    results.filter(({ query }) => query.format === "table"),
    ({ query }) => query.refId,
  );
  const labelNames = new Set(results.flatMap(({ series }) => series.flatMap(({ labels }) => Object.keys(labels))));
  const frames = results.flatMap(({ query, series }) => {
    if (series.length === 0) return [{ refId: query.refId, fields: [] }];
    const isNative = series.some(({ samples }) => samples.some(([, value]) => typeof value !== "string"));
    if (isNative && (!isHeatmap || query.format === "table"))
      throw new Unsupported("A native histogram outside a heatmap");
    if (query.format === "table") return [];
    if (isNative || (query.format === "heatmap" && series.every(({ labels }) => labels.le))) {
      const histograms = groupBy(series, ({ labels }) => isHeatmap || formatSeries({ ...labels, le: "" }));
      return [...histograms.values()].map((buckets) => bucketFrame(buckets, query));
    }
    return series.map((one) => seriesFrame(one, query, legendOf(one.labels, query, labelNames.size === 1)));
  });
  for (const [refId, parts] of tables) {
    const series = parts.flatMap((part) => part.series);
    if (series.length > 0)
      frames.push({ refId, fields: tableFields(series, tables.size > 1 ? `Value #${refId}` : "Value") });
  }
  return frames;
}

function legendOf(labels: Labels, { legend, expr }: Query, hasOneLabel: boolean): string {
  const values = Object.values(labels);
  const full = values.length === 0 ? expr : formatSeries(labels);
  if (legend === "__auto") return (hasOneLabel && values[0]) || full;
  return legend.replace(/\{\{\s*(.+?)\s*\}\}/g, (_, name) => own(labels, name) ?? "") || full;
}

function timeField(seconds: number[]): Field {
  return { name: "Time", type: "time", values: seconds.map((it) => Math.round(it * 1000)) };
}

function seriesFrame({ labels, samples }: Series, { refId, grid }: Query, alias: string): Frame {
  const values = samples.map(([, value]) => parseValue(String(value)));
  const field: Field = { name: labels.__name__ ?? "Value", alias, type: "number", values, labels, stepMs: grid.stepMs };
  return { refId, fields: [timeField(samples.map(([seconds]) => seconds)), field] };
}

/** One field for each bucket, named by its upper bound, with counts that are not cumulative. */
function bucketFrame(series: Series[], { refId, grid }: Query): Frame {
  const buckets = heatmapOf(series, grid).map(({ lower, upper, values }): Field => {
    const name = upper === Infinity ? "+Inf" : String(upper);
    return { name, type: "number", values, lowerBound: lower, stepMs: grid.stepMs };
  });
  return { refId, fields: [timeField(instantsOf(grid)), ...buckets] };
}

function tableFields(series: Series[], valueName: string): Field[] {
  const rows = series.flatMap(({ labels, samples }) => samples.map(([seconds, value]) => ({ labels, seconds, value })));
  rows.sort((a, b) => a.seconds - b.seconds);
  const names = [...new Set(series.flatMap(({ labels }) => Object.keys(labels).sort()))];
  return [
    timeField(rows.map(({ seconds }) => seconds)),
    ...names.map((name): Field => ({
      name,
      type: "string",
      values: rows.map(({ labels }) => own(labels, name) ?? ""),
    })),
    { name: valueName, type: "number", values: rows.map(({ value }) => parseValue(String(value))) },
  ];
}
