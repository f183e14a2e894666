// Finds the kind and the unit of a metric from its metadata, its name and one of its series.

import type { Series } from "../query/result";

export interface Metadata {
  type: string;
  help: string;
  unit: string;
}

export type Kind = "counter" | "gauge" | "timestamp" | "summary" | "classic histogram" | "native histogram";

export interface Metric {
  name: string;
  kind: Kind;
  /** The buckets of a gauge histogram are current values, so they have no rate. */
  isGaugeHistogram: boolean;
  /** The ID of a unit in Grafana, for the values or observations. */
  unit: string;
}

/** A number without a unit, shortened as in `1.2K`. */
export const PLAIN = "count:";

/** Each unit, with its spellings in Prometheus and OpenTelemetry. */
const UNITS: [unit: string, names: string[]][] = [
  ["s", ["seconds", "s"]],
  ["ms", ["milliseconds", "ms"]],
  ["µs", ["microseconds", "us"]],
  ["ns", ["nanoseconds", "ns"]],
  ["bytes", ["bytes", "By"]],
  ["binBps", ["bytes_per_second", "By/s"]],
  ["bits", ["bits", "bit"]],
  ["percentunit", ["ratio"]],
  ["percent", ["percent", "%"]],
  ["celsius", ["celsius", "Cel"]],
  ["hertz", ["hertz", "Hz"]],
  ["volt", ["volts", "V"]],
  ["amp", ["amperes", "A"]],
  ["watt", ["watts", "W"]],
  ["joule", ["joules", "J"]],
];

const RATE_UNITS: Record<string, string> = {
  s: "suffix:s/s",
  ms: "suffix:ms/s",
  µs: "suffix:µs/s",
  ns: "suffix:ns/s",
  bytes: "binBps",
  bits: "bps",
  joule: "watt",
};

/** The unit of a counter's increase per second. */
export function rateUnit(unit: string): string {
  return RATE_UNITS[unit] ?? "count:/s";
}

/** The name without the suffix that a counter, a histogram or a summary adds. */
export function familyOf(name: string): string {
  return name.replace(/_(bucket|count|sum|total)$/, "");
}

export function metadataOf(name: string, all: Record<string, Metadata[]>): Metadata | undefined {
  const known = [name, familyOf(name)].find((it) => Object.hasOwn(all, it));
  return known === undefined ? undefined : all[known]?.[0];
}

/** `example` is any series of the metric, with one sample. It is missing if the time range has none. */
export function describeMetric(name: string, metadata?: Metadata, example?: Series): Metric {
  const type = metadata?.type ?? "";
  const kind = kindOf(name, type, example);
  const isCount = name.endsWith("_count") && kind !== "native histogram";
  const unit = isCount ? PLAIN : unitOf(familyOf(name), metadata?.unit ?? "");
  return { name, kind, unit, isGaugeHistogram: type === "gaugehistogram" };
}

function kindOf(name: string, type: string, example?: Series): Kind {
  const value = example?.samples[0]?.[1];
  const hasLabel = (label: string) => !!example && Object.hasOwn(example.labels, label);
  if (typeof value === "object") return "native histogram";
  if (type === "counter") return "counter";
  if (type !== "gauge") {
    if (name.endsWith("_bucket") && (!example || hasLabel("le"))) return "classic histogram";
    if (/[_.]total$|_(count|sum)$/.test(name)) return "counter";
    if (type === "summary" || hasLabel("quantile")) return "summary";
    if (type.endsWith("histogram") && !example) return "native histogram";
  }
  // The name alone would also match durations, such as `response_time_seconds`.
  const isUnixTime = Number(value) > 1e9 && Number(value) < 1e10;
  return isUnixTime && /(time|timestamp)(_seconds)?$|_created$/.test(name) ? "timestamp" : "gauge";
}

function unitOf(family: string, stated: string): string {
  // In a name, a single letter is too ambiguous to be a unit.
  const isSuffix = (it: string) => it.length > 1 && [`_${it}`, `.${it}`].some((end) => family.endsWith(end));
  const found = UNITS.find(([, names]) => names.includes(stated)) ?? UNITS.find(([, names]) => names.some(isSuffix));
  return found?.[0] ?? PLAIN;
}
