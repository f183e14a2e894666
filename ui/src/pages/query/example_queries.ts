// Example queries for an empty panel, built from the metric names that the tenant has.

import { formatSeries } from "../../text/labels";
import type { PanelState } from "./panel_state";

export interface Example {
  title: string;
  expr: string;
  view: Partial<PanelState>;
}

const TABLE: Partial<PanelState> = { tab: "table", isRange: false };
const GRAPH: Partial<PanelState> = { tab: "graph", isRange: true, displayMode: "lines" };

/** Only queries over metrics in `names`, so that no example has to be edited first. */
export function examplesFor(names: string[]): Example[] {
  const selector = (matches: (name: string) => boolean) => {
    const name = names.find(matches);
    return name && formatSeries({ __name__: name });
  };
  const up = selector((name) => name === "up");
  const counter = selector((name) => name.endsWith("_total"));
  const buckets = selector((name) => name.endsWith("_bucket"));
  const gauge = selector((name) => !/^up$|^ALERTS|_(total|bucket|count|sum|info|created)$/.test(name));
  const bucketRates = buckets && `sum by (le) (rate(${buckets}[5m]))`;
  const candidates: [string, string | undefined, Partial<PanelState>][] = [
    ["Targets that are up, by job", up && `sum by (job) (${up})`, TABLE],
    ["The five highest values of a metric", gauge && `topk(5, ${gauge})`, TABLE],
    ["The per-second rate of a counter", counter && `sum by (job) (rate(${counter}[5m]))`, GRAPH],
    ["The 99th percentile of a histogram", bucketRates && `histogram_quantile(0.99, ${bucketRates})`, GRAPH],
    ["A histogram as a heatmap", bucketRates, { ...GRAPH, displayMode: "heatmap" }],
  ];
  return candidates.flatMap(([title, expr, view]) => (expr ? { title, expr, view } : []));
}
