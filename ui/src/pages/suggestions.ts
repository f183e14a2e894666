// The queries that suit a metric, by its type and its name.

import { formatSeries, type Labels } from "../text/labels";

export interface Metadata {
  type: string;
  help: string;
  unit: string;
}

export interface Suggestion {
  title: string;
  expr: string;
}

/** Metadata belongs to a family, whose series may have a suffix. */
export function metadataOf(name: string, all: Record<string, Metadata[]>): Metadata | undefined {
  const family = [name, name.replace(/_(bucket|count|sum|total)$/, "")].find((known) => Object.hasOwn(all, known));
  return family === undefined ? undefined : all[family]?.[0];
}

/** Queries for the series of a metric that have these labels, the most suitable one first. */
export function suggestions(name: string, type = "", labels: Labels = {}): Suggestion[] {
  const selector = formatSeries({ __name__: name, ...labels });
  const rate = `rate(${selector}[5m])`;
  const quantiles = (sum: string) => [
    { title: "90th percentile", expr: `histogram_quantile(0.9, ${sum})` },
    { title: "Median", expr: `histogram_quantile(0.5, ${sum})` },
  ];
  if (type !== "gauge" && name.endsWith("_bucket")) return quantiles(`sum by (le) (${rate})`);
  if (type === "counter" || (type !== "gauge" && /_(total|count|sum)$/.test(name))) {
    return [
      { title: "Sum of rates", expr: `sum(${rate})` },
      { title: "Highest rates", expr: `topk(10, ${rate})` },
    ];
  }
  if (type === "histogram") return quantiles(`sum(${rate})`);
  return [
    { title: "Highest values", expr: `topk(10, ${selector})` },
    { title: "Average", expr: `avg(${selector})` },
  ];
}
