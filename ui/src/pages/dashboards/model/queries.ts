// Turns the targets of a panel into requests, with the steps and intervals that Grafana would use.

import { parseDuration } from "../../../text/duration";
import { expandIntervals, intervalVariables, rateIntervalMs } from "../../../text/intervals";
import type { Grid } from "../../query/panel_state";
import { adHocSelector } from "./ad_hoc";
import { type Dashboard, foreignSource, MIXED } from "./dashboard";
import { type Bindings, expandQuery, interpolate, withRange, withValues } from "./interpolation";
import { list, type Panel, type Target, text, Unsupported } from "./schema";
import { panelRange, roundInterval, type TimeRange, zoneOffsetMs } from "./time_range";

/** The limit of Prometheus' API. */
const STEPS_MAX = 11_000;

/** Properties that hold the query in other data sources. Old files name a source without its type. */
const FOREIGN_QUERY_KEYS = ["query", "rawSql", "target", "measurement", "expression", "metricName"];

export interface Query {
  refId: string;
  expr: string;
  legend: string;
  format: string;
  isInstant: boolean;
  /** Has a single instant for an instant query. */
  grid: Grid;
}

export interface Plan {
  queries: Query[];
  /** A selector that every series in the queries must match. Can be empty. */
  filter: string;
  range: TimeRange;
  /** Describes the range if it differs from the dashboard's. */
  rangeLabel: string;
  /** The variables, with the panel's own range and interval. */
  bindings: Bindings;
  warnings: string[];
}

export interface PlanContext {
  dashboard: Dashboard;
  range: TimeRange;
  bindings: Bindings;
  /** The scrape interval of the data source. */
  scrapeMs: number;
}

/** A panel gets about one step per pixel of its width. */
export function planQueries(panel: Panel, context: PlanContext, widthPixels: number): Plan {
  const setting = (template: unknown) => interpolate(template, context.bindings, "raw").trim();
  const [range, rangeLabel] = panelRange(context.range, setting(panel.timeFrom), setting(panel.timeShift));
  const rangeMs = range.toMs - range.fromMs;
  const pointMs = rangeMs / Math.max(1, Number(panel.maxDataPoints) || widthPixels);
  const minimumMs = (template: unknown) => {
    if (/^\$\{?__(rate_)?interval/.test(setting(template))) return undefined;
    const duration = expandIntervals(setting(template), { stepMs: pointMs, rangeMs }).replace(/^>/, "");
    if (!parseDuration(duration) && !/^(0s?)?$/.test(duration))
      throw new Error(`The interval "${duration}" is invalid.`);
    return parseDuration(duration);
  };
  const intervalMs = Math.max(roundInterval(pointMs), minimumMs(panel.interval) ?? context.scrapeMs);
  const bindings = withValues(
    withRange(context.bindings, range),
    intervalVariables({ stepMs: intervalMs, rangeMs, scrapeIntervalMs: context.scrapeMs }),
  );
  const warnings: string[] = [];

  const queries = prometheusTargets(panel, context.dashboard, warnings).flatMap((target) => {
    const targetMs = minimumMs(target.interval);
    const baseMs = targetMs ? Math.max(targetMs, pointMs < targetMs ? 0 : roundInterval(pointMs)) : intervalMs;
    const safeMs = rangeMs / baseMs < STEPS_MAX ? baseMs : roundInterval((2 * rangeMs) / STEPS_MAX);
    const isRateStep = setting(target.interval).includes("__rate_interval");
    const stepMs = isRateStep
      ? rateIntervalMs(safeMs, context.scrapeMs)
      : safeMs * Math.max(1, Number(target.intervalFactor) || 1);
    // `$__interval` is the step of the query, but `$__rate_interval` follows the interval of the panel.
    const scrapeIntervalMs = setting(target.interval).includes("__interval") ? stepMs : (targetMs ?? context.scrapeMs);
    const rates = [...intervalVariables({ stepMs: intervalMs, rangeMs, scrapeIntervalMs })];
    const intervals = new Map([
      ...intervalVariables({ stepMs, rangeMs }),
      ...rates.filter(([name]) => name.startsWith("__rate")),
    ]);
    const query = {
      refId: text(target.refId),
      expr: expandQuery(text(target.expr), withRange(context.bindings, range), intervals),
      legend: interpolate(target.legendFormat, withValues(bindings, intervals), "glob"),
      format: text(target.format),
    };
    const kinds = !target.instant ? [false] : target.range ? [false, true] : [true];
    return kinds.map((isInstant) => ({ ...query, isInstant, grid: gridOf(range, stepMs, isInstant) }));
  });
  const filter = adHocSelector(context.dashboard);
  return { queries, filter, range, rangeLabel: panel.hideTimeOverride ? "" : rangeLabel, bindings, warnings };
}

/** Both ends are rounded down to a multiple of the step, so that a refresh does not move the points. */
function gridOf({ fromMs, toMs, zone }: TimeRange, stepMs: number, isInstant: boolean): Grid {
  if (isInstant) return { startMs: toMs, endMs: toMs, stepMs };
  const offsetMs = zoneOffsetMs(toMs, zone);
  const aligned = (ms: number) => Math.floor((ms + offsetMs) / stepMs) * stepMs - offsetMs;
  return { startMs: aligned(fromMs), endMs: aligned(toMs), stepMs };
}

function prometheusTargets(panel: Panel, dashboard: Dashboard, warnings: string[]): Target[] {
  const panelSource = foreignSource(panel.datasource, dashboard);
  if (panelSource && panelSource !== MIXED) throw new Unsupported(`The data source "${panelSource}"`);

  const sourceOf = (target: Target) =>
    foreignSource(target.datasource, dashboard) ??
    (target.expr === undefined && FOREIGN_QUERY_KEYS.some((key) => key in target)
      ? text(target.datasource ?? panel.datasource) || "default"
      : undefined);
  const visible = withRefIds(list(panel.targets)).filter(({ hide }) => !hide);
  const targets = visible.filter((target) => !sourceOf(target) && text(target.expr).trim() !== "");
  const areCombined =
    panel.type === "piechart" ||
    (panel.type === "heatmap" && panel.options?.calculate) ||
    list(panel.transformations).length > 0 ||
    /normal|percent/.test(text(panel.fieldConfig?.defaults?.custom?.stacking?.mode));
  for (const target of visible.filter(sourceOf)) {
    const error = new Unsupported(`The data source "${sourceOf(target)}" of query ${target.refId}`);
    if (targets.length === 0 || areCombined) throw error;
    warnings.push(error.message);
  }
  return targets;
}

/** Generated files omit the letters, although their transformations refer to `Value #A`. */
function withRefIds(targets: Target[]): Target[] {
  const letters = targets.map((_, i) => "A".repeat(i / 26) + String.fromCharCode(65 + (i % 26)));
  const free = letters.filter((letter) => !targets.some(({ refId }) => refId === letter));
  return targets.map((target) => ({ ...target, refId: target.refId || free.shift() }));
}
