// Converts the old panel "graph" into a time series panel, or into a bar gauge if it has one bar for each series.

import { findReducer } from "../reducers";
import {
  type FieldConfig,
  list,
  numeric,
  type Override,
  type Panel,
  type PanelOptions,
  text,
  Unsupported,
} from "../schema";
import { colourOverrides, fixedColour, overrideFor } from "./overrides";

interface Axis {
  format?: string;
  decimals?: number;
  min?: string | number;
  max?: string | number;
  label?: string;
  logBase?: number;
  show?: boolean;
}

/** The panel has these for all series, and an override for some. */
interface Style {
  lines?: boolean;
  bars?: boolean;
  points?: boolean;
  linewidth?: number;
  fill?: number;
  dashes?: boolean;
  steppedLine?: boolean;
  stack?: boolean | string;
  nullPointMode?: string;
}

interface SeriesOverride extends Style {
  alias?: string;
  color?: string;
  yaxis?: number;
  transform?: string;
  legend?: boolean;
  hideTooltip?: boolean;
  hiddenSeries?: boolean;
}

interface Threshold {
  op?: string;
  value?: number;
  colorMode?: string;
  fill?: boolean;
  line?: boolean;
  fillColor?: string;
  lineColor?: string;
  yaxis?: string;
}

export interface Graph extends Panel, Style {
  yaxes?: Axis[];
  /** The units of the axes before Grafana 3. */
  y_formats?: string[];
  xaxis?: { mode?: string; values?: string[] };
  percentage?: boolean;
  /** For the legend and the tooltip. */
  decimals?: number;
  /** Has a flag for each calculation, such as `avg`. */
  legend?: Record<string, boolean | string>;
  tooltip?: { shared?: boolean; sort?: number };
  aliasColors?: Record<string, string>;
  seriesOverrides?: SeriesOverride[];
  thresholds?: Threshold[];
}

export function convertGraph(graph: Graph): Panel {
  const mode = graph.xaxis?.mode ?? "time";
  if (mode !== "time" && mode !== "series") throw new Unsupported(`A graph whose X axis has the mode "${mode}"`);
  const { custom: axisStyle, ...left } = axisConfig(graph, 0);
  const { thresholds, thresholdsStyle } = convertThresholds(list(graph.thresholds));
  const saved = graph.fieldConfig?.defaults;
  const defaults: FieldConfig = {
    displayName: saved?.displayName,
    links: saved?.links,
    ...left,
    color: { mode: "palette-classic" },
    thresholds,
    nullValueMode: graph.nullPointMode,
    custom: { ...axisStyle, ...lineStyle(graph, graph), thresholdsStyle },
  };
  const overrides = [
    ...list(graph.fieldConfig?.overrides),
    ...colourOverrides(graph.aliasColors),
    ...list(graph.seriesOverrides).flatMap((it) => (text(it.alias) ? seriesOverride(it, graph) : [])),
    ...(graph.legend?.hideEmpty ? [hiddenIf("allIsNull")] : []),
    ...(graph.legend?.hideZero ? [hiddenIf("allIsZero")] : []),
  ];
  const fieldConfig = { defaults, overrides };
  if (mode === "time") return { ...graph, type: "timeseries", fieldConfig, options: convertOptions(graph) };
  const calcs = [list(graph.xaxis?.values)[0] ?? "total"];
  return { ...graph, type: "bargauge", fieldConfig, options: { orientation: "vertical", reduceOptions: { calcs } } };
}

function axisConfig({ yaxes, y_formats: units, decimals: legendDecimals }: Graph, side: number): FieldConfig {
  const { format = units?.[side] ?? "short", decimals, min, max, label, logBase = 1, show } = yaxes?.[side] ?? {};
  return {
    unit: text(format),
    decimals: numeric(legendDecimals) ?? numeric(decimals),
    min: numeric(min),
    max: numeric(max),
    custom: {
      axisPlacement: show === false ? "hidden" : side === 0 ? "auto" : "right",
      axisLabel: label,
      scaleDistribution: { type: Number(logBase) > 1 ? "log" : "linear" },
    },
  };
}

function lineStyle(style: Style, { percentage }: Graph) {
  const { lines = true, bars, points, linewidth, fill = 1, dashes, steppedLine, stack, nullPointMode } = style;
  return {
    drawStyle: bars ? "bars" : !lines && points ? "points" : "line",
    showPoints: points ? "always" : "never",
    lineWidth: lines || bars ? numeric(linewidth) : 0,
    fillOpacity: bars ? 100 : lines ? 10 * (numeric(fill) ?? 0) : 0,
    lineStyle: { fill: dashes ? "dash" : "solid" },
    lineInterpolation: steppedLine ? "stepAfter" : "linear",
    stacking: { mode: !stack ? "none" : percentage ? "percent" : "normal", group: text(stack) || "A" },
    spanNulls: nullPointMode === "connected",
  };
}

/** An override must set only what it names, because several can apply to one series. */
const STYLE_SOURCES: Record<keyof ReturnType<typeof lineStyle>, (keyof Style)[]> = {
  drawStyle: ["bars", "lines"],
  showPoints: ["points"],
  lineWidth: ["linewidth", "lines"],
  fillOpacity: ["fill", "bars", "lines"],
  lineStyle: ["dashes"],
  lineInterpolation: ["steppedLine"],
  stacking: ["stack"],
  spanNulls: ["nullPointMode"],
};

function seriesOverride(series: SeriesOverride, graph: Graph): Override {
  const { alias, color, yaxis, transform, legend, hideTooltip, hiddenSeries, nullPointMode } = series;
  const settings: Record<string, unknown> = {};
  for (const [key, value] of Object.entries(lineStyle({ ...graph, ...series }, graph))) {
    const sources = STYLE_SOURCES[key as keyof typeof STYLE_SOURCES];
    if (sources.some((source) => series[source] !== undefined)) settings[`custom.${key}`] = value;
  }
  if (numeric(yaxis) === 2) {
    const { custom, ...right } = axisConfig(graph, 1);
    Object.assign(settings, right, { "custom.thresholdsStyle": { mode: "off" } });
    for (const [key, value] of Object.entries(custom!)) settings[`custom.${key}`] = value;
  }
  if (color) settings.color = fixedColour(color);
  if (transform) settings["custom.transform"] = transform;
  if (nullPointMode) settings.nullValueMode = nullPointMode;
  if (legend === false || hideTooltip || hiddenSeries) {
    settings["custom.hideFrom"] = { legend: legend === false, tooltip: hideTooltip, viz: hiddenSeries };
  }
  return overrideFor(text(alias), settings);
}

function hiddenIf(reducer: string): Override {
  return {
    matcher: { id: "byValue", options: { reducer } },
    properties: [{ id: "custom.hideFrom", value: { legend: true, tooltip: true } }],
  };
}

function convertOptions({ legend = {}, tooltip = {} }: Graph): PanelOptions {
  return {
    legend: {
      showLegend: legend.show !== false,
      displayMode: legend.alignAsTable ? "table" : "list",
      placement: legend.rightSide ? "right" : "bottom",
      calcs: legend.values ? Object.keys(legend).filter((key) => legend[key] && findReducer(key)) : [],
      sortBy: findReducer(text(legend.sort))?.title,
      sortDesc: legend.sortDesc === true,
    },
    tooltip: { mode: tooltip.shared === false ? "single" : "multi", sort: ["none", "asc", "desc"][tooltip.sort ?? 0] },
  };
}

/** An old threshold colours the values above or below it. A step colours those up to the next step. */
function convertThresholds(saved: Threshold[]) {
  const all = saved
    .filter(({ value, yaxis }) => numeric(value) !== undefined && yaxis !== "right")
    .sort((a, b) => Number(a.value) - Number(b.value));
  const colourOf = ({ colorMode, fillColor, lineColor }: Threshold) =>
    colorMode === "custom"
      ? (lineColor ?? fillColor)
      : colorMode === "warning"
        ? "orange"
        : colorMode === "ok"
          ? "green"
          : "red";
  const below = (next: Threshold | undefined) => (next?.op === "lt" ? colourOf(next) : "transparent");
  const steps = all.map((it, i) => ({
    value: Number(it.value),
    color: it.op === "lt" ? below(all[i + 1]) : colourOf(it),
  }));
  const parts = [all.some(({ line }) => line) && "line", all.some(({ fill }) => fill) && "area"];
  return {
    thresholds: { steps: [{ color: below(all[0]) }, ...steps] },
    thresholdsStyle: { mode: parts.filter(Boolean).join("+") || "off" },
  };
}
