// When alerts were pending and firing, from a range query of the `ALERTS` series.

import { formatDuration } from "../../text/duration";
import { formatSeries, type Labels, quote } from "../../text/labels";
import type { Series } from "../query/result";

export interface Period {
  state: string;
  startMs: number;
  endMs: number;
  /** The most alerts in one step. */
  count: number;
}

export interface Lane {
  labels: Labels;
  /** By their start. */
  periods: Period[];
  lastMs: number;
}

/**
 * One series for each alert name and state, or for each alert of one name. The window finds alerts that are shorter
 * than a step, and the plain selector fills steps that are shorter than the evaluation interval.
 */
export function historyQuery(name: string, stepMs: number): string {
  const selector = name ? `ALERTS{alertname=${quote(name)}}` : "ALERTS";
  const active = `${selector} or last_over_time(${selector}[${formatDuration(stepMs)}])`;
  return name ? active : `count by (alertname, alertstate) (${active})`;
}

/** A sample stands for the step before it, and no period ends after `endMs`. The most recent lane comes first. */
export function lanesOf(all: Series[], stepMs: number, endMs: number): Lane[] {
  const lanes = new Map<string, Lane>();
  for (const { labels: own, samples } of all) {
    const { __name__: _, alertstate: state = "firing", ...labels } = own;
    const lane = lanes.get(formatSeries(labels)) ?? { labels, periods: [], lastMs: 0 };
    lanes.set(formatSeries(labels), lane);
    let period: Period | undefined;
    for (const [seconds, value] of samples) {
      const startMs = Math.round(seconds * 1000) - stepMs;
      if (startMs >= endMs) break;
      if (period?.endMs !== startMs) lane.periods.push((period = { state, startMs, endMs, count: 0 }));
      period.endMs = Math.min(startMs + stepMs, endMs);
      period.count = Math.max(period.count, Number(value));
      lane.lastMs = Math.max(lane.lastMs, period.endMs);
    }
  }
  for (const { periods } of lanes.values()) periods.sort((a, b) => a.startMs - b.startMs);
  return [...lanes.values()].filter(({ periods }) => periods.length > 0).sort((a, b) => b.lastMs - a.lastMs);
}
