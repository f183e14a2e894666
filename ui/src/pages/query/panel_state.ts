// The panels of the query page in the address bar, under Prometheus' keys: `g0.expr`, `g0.tab`, `g1.expr`…

import { formatDuration, parseDuration } from "../../text/duration";
import { formatTime, parseTime } from "../../text/time";

export type Tab = "table" | "graph" | "explain" | "trace" | "sql";

/** About how many steps a graph has at each density. */
const STEPS = { low: 100, medium: 250, high: 750 };

export type Density = keyof typeof STEPS;

export type DisplayMode = "lines" | "stacked" | "heatmap";

export interface PanelState {
  expr: string;
  /** Further expressions in the same graph. In the URL, they repeat the key `g0.expr`. */
  otherExprs: string[];
  /** The SQL tab has its own text. */
  sql: string;
  tab: Tab;
  /** Whether the query is a range query. Explain and trace keep that of the tab before them. */
  isRange: boolean;
  rangeMs: number;
  /** Nothing for now. */
  endMs: number | undefined;
  /** A step in milliseconds, or how dense the steps are. */
  resolution: number | Density;
  displayMode: DisplayMode;
  isFromZero: boolean;
  hasExemplars: boolean;
  /** One of `REFRESH_INTERVALS`, or empty for no automatic refresh. */
  refresh: string;
  /** Measured if an expression needs it, and not part of the URL. */
  scrapeIntervalMs?: number;
}

/** A link must not repeat its queries at any rate. */
export const REFRESH_INTERVALS = ["5s", "15s", "30s", "1m", "5m", "15m"];

export const NEW_PANEL: PanelState = {
  expr: "",
  otherExprs: [],
  sql: "",
  tab: "table",
  isRange: false,
  rangeMs: 3_600_000,
  endMs: undefined,
  resolution: "medium",
  displayMode: "lines",
  isFromZero: false,
  hasExemplars: false,
  refresh: "",
};

/** A link must not start any number of queries. */
export const PANELS_MAX = 20;
export const EXPRESSIONS_MAX = 16;

export function expressionsOf({ expr, otherExprs }: PanelState): string[] {
  return [expr, ...otherExprs];
}

/** Expressions are named A, B, C…, unless there is only one. */
export function letterOf(position: number, count: number): string {
  return count > 1 ? String.fromCharCode(65 + position) : "";
}

/** Prometheus 2 numbered its tabs, and the links in alerts still do. */
const TABS = new Map<string, Tab>([
  ["0", "graph"],
  ["graph", "graph"],
  ["explain", "explain"],
  ["trace", "trace"],
  ["sql", "sql"],
]);

export function isDensity(text: string): text is Density {
  return Object.hasOwn(STEPS, text);
}

/** There is always a panel. What cannot be read has its default. */
export function readPanels(search: string): PanelState[] {
  const parameters = new URLSearchParams(search);
  const numbers = [...new Set(parameters.keys())].flatMap((key) => /^g(\d+)\.expr$/.exec(key)?.[1] ?? []);
  const first = numbers.sort((a, b) => Number(a) - Number(b)).slice(0, PANELS_MAX);
  return (first.length > 0 ? first : ["0"]).map((number) => readPanel((key) => parameters.getAll(`g${number}.${key}`)));
}

function readPanel(getAll: (key: string) => string[]): PanelState {
  const get = (key: string) => getAll(key)[0] ?? "";
  const tab = TABS.get(get("tab")) ?? "table";
  const step = get("res_type") === "auto" ? undefined : parseDuration(get("res_step") || get("step_input"));
  const density = get("res_density");
  const mode = get("display_mode") || (get("stacked") === "1" ? "stacked" : "lines");
  return {
    expr: get("expr"),
    otherExprs: getAll("expr").slice(1, EXPRESSIONS_MAX),
    sql: get("sql"),
    tab,
    isRange: tab === "graph" || (tab !== "table" && get("as") === "range"),
    rangeMs: parseDuration(get("range_input")) ?? NEW_PANEL.rangeMs,
    endMs: parseTime(
      tab === "table" ? get("moment_input") || get("end_input") : get("end_input") || get("moment_input"),
      "utc",
    ),
    resolution: step ?? (isDensity(density) ? density : "medium"),
    displayMode: mode === "stacked" || mode === "heatmap" ? mode : "lines",
    isFromZero: get("y_axis_min") === "0",
    hasExemplars: get("show_exemplars") === "1",
    refresh: REFRESH_INTERVALS.includes(get("refresh")) ? get("refresh") : "",
  };
}

export function writePanels(panels: PanelState[]): string {
  const parameters = new URLSearchParams();
  for (const [i, panel] of panels.entries()) {
    const { tab, isRange, rangeMs, endMs, resolution, displayMode, isFromZero, hasExemplars } = panel;
    const set = (key: string, value: string) => parameters.set(`g${i}.${key}`, value);
    for (const expr of expressionsOf(panel)) parameters.append(`g${i}.expr`, expr);
    if (panel.sql !== "") set("sql", panel.sql);
    set("tab", tab);
    if (isRange && tab !== "graph") set("as", "range");
    set("range_input", formatDuration(rangeMs));
    if (endMs !== undefined) set("end_input", formatTime(endMs, "utc"));
    if (resolution !== "medium") set("res_type", typeof resolution === "number" ? "custom" : "auto");
    if (typeof resolution === "number") set("res_step", String(resolution / 1000));
    else if (resolution !== "medium") set("res_density", resolution);
    if (displayMode !== "lines") set("display_mode", displayMode);
    if (hasExemplars) set("show_exemplars", "1");
    if (isFromZero) set("y_axis_min", "0");
    if (panel.refresh !== "") set("refresh", panel.refresh);
  }
  return `?${parameters}`;
}

/** The instants of a range query. */
export interface Grid {
  startMs: number;
  endMs: number;
  stepMs: number;
}

const DAY_S = 86_400;
const ROUND_STEPS_S = [1, 2, 5, 10, 15, 30, 60, 120, 300, 600, 900, 1800, 3600, 7200, 10_800, 21_600, 43_200, DAY_S];

/**
 * A step that the page chooses is round, and the instants are multiples of it. Such a grid fits the archive's tiers and
 * the result cache. A step that the user has named is taken as it is.
 */
export function gridOf(
  { rangeMs, endMs, resolution }: Pick<PanelState, "rangeMs" | "endMs" | "resolution">,
  nowMs: number,
): Grid {
  const wantedEndMs = endMs ?? nowMs;
  if (typeof resolution === "number") return { startMs: wantedEndMs - rangeMs, endMs: wantedEndMs, stepMs: resolution };
  const wantedS = rangeMs / 1000 / STEPS[resolution];
  const stepMs = 1000 * (ROUND_STEPS_S.find((step) => step >= wantedS) ?? Math.round(wantedS / DAY_S) * DAY_S);
  const lastMs = Math.floor(wantedEndMs / stepMs) * stepMs;
  return { startMs: lastMs - Math.ceil(rangeMs / stepMs) * stepMs, endMs: lastMs, stepMs };
}

/** The range that the user has dragged over, in whole seconds. */
export function zoomedRange(startMs: number, endMs: number): Pick<PanelState, "rangeMs" | "endMs"> {
  return { endMs, rangeMs: Math.max(1, Math.round((endMs - startMs) / 1000)) * 1000 };
}

export function gridParameters({ startMs, endMs, stepMs }: Grid) {
  return { start: startMs / 1000, end: endMs / 1000, step: stepMs / 1000 };
}
