// The views of a metric, each with the query of its graph and the query that ranks the values of a label.

import { formatDuration } from "../../text/duration";
import { formatLabelName, formatMatcher, formatSeries, type Matcher, matchersOf } from "../../text/labels";
import type { Grid } from "../query/panel_state";
import { familyOf, type Metric, PLAIN, rateUnit } from "./metric";

/** The most values in a breakdown. */
export const VALUES_MAX = 60;

/** Pushed metrics have no scrape interval that could be measured, so windows allow for one sample a minute. */
const SAMPLE_INTERVAL_MS = 60_000;
const WINDOW_MS_MIN = 300_000;

interface Selection {
  filters: Matcher[];
  /** The labels that the result keeps. */
  by: string[];
  /** The window of rates. */
  window: string;
}

export interface View {
  id: string;
  title: string;
  unit: string;
  expr: (selection: Selection) => string;
  /** Reduces the graph to one number. Without it, the whole time range becomes the window of the rates. */
  reducer?: "avg_over_time" | "max_over_time" | "min_over_time";
  /** The label that separates the lines, if a graph has several. */
  lineLabel?: string;
  /** Names the number that ranks a value. */
  rankedBy: string;
}

/** Adds a matcher that selects all series, and keeps a query out of the usage report. */
export function unrecorded(filters: Matcher[]): Matcher[] {
  return [...filters, ...matchersOf({ __ignore_usage__: "" })];
}

/** Without a name, it selects all metrics. */
export function selectorOf(name: string, filters: Matcher[]): string {
  const bare = name === "" ? '{__name__!=""}' : formatSeries({ __name__: name });
  const list = filters.map(formatMatcher).join(", ");
  if (list === "") return bare;
  return bare.startsWith("{") ? `${bare.slice(0, -1)}, ${list}}` : `${bare}{${list}}`;
}

function aggregate(operator: string, by: string[], operand: string): string {
  return `${operator}${by.length > 0 ? ` by (${by.map(formatLabelName).join(", ")}) ` : ""}(${operand})`;
}

function sumOfRates(name: string, { filters, by, window }: Selection): string {
  return aggregate("sum", by, `rate(${selectorOf(name, filters)}[${window}])`);
}

function rateView(unit: string, expr: View["expr"]): View {
  return { id: "rate", title: "Rate", unit: rateUnit(unit), expr, rankedBy: "average rate" };
}

function averageView(unit: string, expr: View["expr"]): View {
  return { id: "avg", title: "Average", unit, expr, rankedBy: "average" };
}

/** The views of the `_sum` and `_count` series that belong to a classic histogram or a summary. */
function observationViews(family: string, unit: string): [average: View, rate: View] {
  const count = (selection: Selection) => sumOfRates(`${family}_count`, selection);
  return [averageView(unit, (it) => `${sumOfRates(`${family}_sum`, it)} / ${count(it)}`), rateView(PLAIN, count)];
}

function counterViews({ name, unit }: Metric): View[] {
  const rate = rateView(unit, (it) => sumOfRates(name, it));
  return name.endsWith("_sum") ? [rate, observationViews(familyOf(name), unit)[0]] : [rate];
}

function gaugeViews({ name, unit }: Metric): View[] {
  const view = (id: string, title: string, reducer: View["reducer"], rankedBy = title.toLowerCase()): View => {
    const expr: View["expr"] = ({ filters, by }) => aggregate(id, by, selectorOf(name, filters));
    return { id, title, unit, expr, reducer, rankedBy };
  };
  const average = view("avg", "Average", "avg_over_time");
  const sum = view("sum", "Sum", "avg_over_time", "average sum");
  // Each series of an info metric is 1, so only their number is of interest.
  if (name.endsWith("_info")) return [sum, average];
  return [average, sum, view("max", "Maximum", "max_over_time"), view("min", "Minimum", "min_over_time")];
}

function timestampViews({ name }: Metric): View[] {
  // Exporters report 0 for an event that has not happened yet.
  const expr: View["expr"] = ({ filters, by }) => aggregate("max", by, `time() - (${selectorOf(name, filters)} > 0)`);
  return [{ id: "age", title: "Age", unit: "s", expr, reducer: "max_over_time", rankedBy: "highest age" }];
}

/** Quantiles cannot be combined, so each line shows the highest value among the series. */
function summaryViews({ name, unit }: Metric): View[] {
  const quantiles: View = {
    id: "quantiles",
    title: "Highest quantiles",
    unit,
    expr: ({ filters, by }) => aggregate("max", by, selectorOf(name, filters)),
    reducer: "max_over_time",
    lineLabel: "quantile",
    rankedBy: "highest quantile",
  };
  return [quantiles, ...observationViews(name, unit)];
}

const PERCENTILES = [
  [90, "90th percentile"],
  [99, "99th percentile"],
  [50, "Median"],
] as const;

function histogramViews({ name, kind, unit, isGaugeHistogram }: Metric): View[] {
  const isClassic = kind === "classic histogram";
  const buckets = (selection: Selection) => {
    const by = isClassic ? [...selection.by, "le"] : selection.by;
    if (isGaugeHistogram) return aggregate("sum", by, selectorOf(name, selection.filters));
    return sumOfRates(name, { ...selection, by });
  };
  const percentiles = PERCENTILES.map(([percent, title]): View => ({
    id: `p${percent}`,
    title,
    unit,
    expr: (it) => `histogram_quantile(${percent / 100}, ${buckets(it)})`,
    reducer: isGaugeHistogram ? "max_over_time" : undefined,
    rankedBy: `${isGaugeHistogram ? "highest " : ""}${title.toLowerCase()}`,
  }));
  if (isGaugeHistogram) return percentiles;
  if (isClassic) return [...percentiles, ...observationViews(familyOf(name), unit)];
  const average = averageView(unit, (it) => `histogram_avg(${buckets(it)})`);
  return [...percentiles, average, rateView(PLAIN, (it) => `histogram_count(${buckets(it)})`)];
}

const VIEWS: Record<Metric["kind"], (metric: Metric) => View[]> = {
  counter: counterViews,
  gauge: gaugeViews,
  timestamp: timestampViews,
  summary: summaryViews,
  "classic histogram": histogramViews,
  "native histogram": histogramViews,
};

/** The most suitable view is the first. */
export function viewsOf(metric: Metric): View[] {
  return VIEWS[metric.kind](metric);
}

/** Omits the labels that are part of the metric's type, because the queries need all of their values. */
export function breakdownLabels({ kind }: Metric, names: string[]): string[] {
  const own = kind === "classic histogram" ? "le" : kind === "summary" ? "quantile" : "";
  return names.filter((name) => name !== "__name__" && name !== own);
}

export function graphQuery({ expr, lineLabel }: View, filters: Matcher[], { stepMs }: Grid): string {
  const window = formatDuration(Math.max(WINDOW_MS_MIN, stepMs + SAMPLE_INTERVAL_MS));
  return expr({ filters, by: lineLabel ? [lineLabel] : [], window });
}

/** An instant query for the end of the grid. One more value than a breakdown shows reveals that others exist. */
export function rankingQuery({ expr, reducer }: View, filters: Matcher[], label: string, grid: Grid): string {
  const rangeMs = grid.endMs - grid.startMs;
  const values = expr({ filters, by: [label], window: formatDuration(Math.max(WINDOW_MS_MIN, rangeMs)) });
  const steps = `[${formatDuration(rangeMs)}:${formatDuration(grid.stepMs)}]`;
  return `topk(${VALUES_MAX + 1}, ${reducer ? `${reducer}((${values})${steps})` : values})`;
}
