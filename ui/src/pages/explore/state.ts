// The state of Explore in the address bar.

import { formatDuration, parseDuration } from "../../text/duration";
import { formatMatcher, type Matcher, parseMatchers } from "../../text/labels";
import { formatTime, parseTime } from "../../text/time";
import { NEW_PANEL } from "../query/panel_state";

export interface ExploreState {
  search: string;
  metric: string;
  filters: Matcher[];
  /** The ID of a view. The metric's first view stands in for one that it does not have. */
  view: string;
  /** The label of the breakdown, if there is one. */
  by: string;
  rangeMs: number;
  /** Nothing for now. */
  endMs: number | undefined;
}

/** An invalid parameter has its default. */
export function readState(search: string): ExploreState {
  const parameters = new URLSearchParams(search);
  const get = (name: string) => parameters.get(name) ?? "";
  return {
    search: get("search"),
    metric: get("metric"),
    filters: parameters.getAll("filter").flatMap((text) => parseMatchers(text) ?? []),
    view: get("view"),
    by: get("by"),
    rangeMs: parseDuration(get("range")) ?? NEW_PANEL.rangeMs,
    endMs: parseTime(get("end"), "utc"),
  };
}

export function exploreUrl({ search, metric, filters, view, by, rangeMs, endMs }: ExploreState): string {
  const pairs = [
    ["search", search],
    ["metric", metric],
    ...[...new Set(filters.map(formatMatcher))].map((text) => ["filter", text]),
    ["view", view],
    ["by", by],
    ["range", rangeMs === NEW_PANEL.rangeMs ? "" : formatDuration(rangeMs)],
    ["end", endMs === undefined ? "" : formatTime(endMs, "utc")],
  ];
  const parameters = new URLSearchParams(pairs.filter(([, value]) => value !== ""));
  return parameters.size > 0 ? `explore?${parameters}` : "explore";
}

/** Selects one value of a label, which replaces the label's other filters. An empty value selects series without it. */
export function withValue(filters: Matcher[], name: string, value: string): Matcher[] {
  return [...filters.filter((filter) => filter.name !== name), { name, value, isEqual: true, isRegex: false }];
}
