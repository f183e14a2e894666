// The axes of a plot: their ranges, ticks and thresholds.

import uPlot from "uplot";
import { formatValue } from "../text/number";

export interface PlotAxis {
  format?: (ticks: number[]) => string[];
  label?: string;
  isRight?: boolean;
  isHidden?: boolean;
  isLogarithmic?: boolean;
  /** Puts the ticks at values that are round in the axis' unit. */
  steps?: keyof typeof TICK_STEPS;
  /** Labels the middle of each row of a heatmap, instead of its edges. */
  isBetweenSteps?: boolean;
  min?: number;
  max?: number;
  /** Values that the axis covers even if no line reaches them. */
  includes?: number[];
  /** A threshold has a line if it has `dash`, and an area if it has `areaTo`. */
  thresholds?: { value: number; colour: string; dash?: number[]; areaTo?: number }[];
}

const FONT = "12px system-ui, sans-serif";

const decades = (from: number, to: number) =>
  Array.from({ length: to - from + 1 }, (_, i) => [1, 2, 5].map((it) => Number(`${it}e${from + i}`))).flat();

const TICK_STEPS = {
  whole: decades(0, 15),
  binary: [...decades(-9, -1), ...Array.from({ length: 64 }, (_, i) => 2 ** i)],
  seconds: [
    ...decades(-12, 0),
    ...[10, 15, 30, 60, 120, 300, 600, 900, 1800, 3600, 7200, 10_800, 21_600, 43_200, 86_400, 172_800],
    ...decades(0, 9).map((weeks) => weeks * 604_800),
  ],
};

/** In uPlot's form: the distance of ticks, their text, and the text where a year, a month or a day begins. */
const TIME_TICKS = [
  [365 * 86_400, "{YYYY}", null, null, null, null, null, null, 1],
  [28 * 86_400, "{MMM}", "\n{YYYY}", null, null, null, null, null, 1],
  [86_400, "{MMM} {D}", "\n{YYYY}", null, null, null, null, null, 1],
  [60, "{HH}:{mm}", "\n{MMM} {D}", null, "\n{MMM} {D}", null, null, null, 1],
  [1, "{HH}:{mm}:{ss}", "\n{MMM} {D}", null, "\n{MMM} {D}", null, null, null, 1],
  [0.001, ":{ss}.{fff}", "\n{HH}:{mm}", null, null, null, "\n{HH}:{mm}", null, 1],
];

export function scaleKey(axis = 0): string {
  return axis === 0 ? "y" : `y${axis}`;
}

export function scaleOf({ min, max, includes = [], isLogarithmic }: PlotAxis): uPlot.Scale {
  const range: uPlot.Range.Function = (_, lowest, highest) => {
    const values = [lowest, highest, min, max, ...includes].filter(
      (it): it is number => Number.isFinite(it) && (!isLogarithmic || it! > 0),
    );
    if (values.length === 0) return isLogarithmic ? [1, 10] : [0, 1];
    const low = values.reduce((a, b) => Math.min(a, b));
    const high = values.reduce((a, b) => Math.max(a, b));
    if (isLogarithmic) return uPlot.rangeLog(low, high, 10, true);
    const [from, to] = low === 0 && high === 0 ? [0, 1] : uPlot.rangeNum(low, high, 0.1, true);
    return [min ?? from, max ?? to];
  };
  return { range, distr: isLogarithmic ? 3 : 1 };
}

const rowMiddles: uPlot.Axis.Splits = (_plot, _axis, _min, rowCount, distance) =>
  Array.from({ length: Math.ceil(rowCount / distance) }, (_, i) => i * distance + 0.5);

/** The style sheet gives the host the colours of the axes. */
export function axesOf(host: HTMLElement, valueAxes: PlotAxis[]): uPlot.Axis[] {
  const { color, borderTopColor } = getComputedStyle(host);
  const grid = { stroke: borderTopColor, width: 1 };
  const common = { stroke: color, font: FONT, grid, ticks: { show: false } };
  const plainFormat = (ticks: number[]) => ticks.map((tick) => formatValue(tick, 10));
  const valueAxis = (
    { format = plainFormat, label, isRight, isHidden, steps, isBetweenSteps }: PlotAxis,
    i: number,
  ): uPlot.Axis => ({
    ...common,
    ...(steps && { incrs: TICK_STEPS[steps] }),
    ...(isBetweenSteps && { splits: rowMiddles }),
    ...(label && { label, labelFont: FONT, labelSize: 16 }),
    scale: scaleKey(i),
    show: !isHidden,
    side: isRight ? 1 : 3,
    space: steps === "whole" ? 16 : host.clientHeight < 240 ? 22 : 30,
    grid: { ...grid, show: i === 0 && !isBetweenSteps },
    // A logarithmic axis has `null` for the ticks without a label.
    values: (_, ticks) => format(ticks.map((it) => it ?? 0)).map((text, at) => (ticks[at] === null ? "" : text)),
    size: (_, texts) => Math.min(200, 16 + 7 * Math.max(3, ...(texts ?? []).map((text) => text.length))),
  });
  return [{ ...common, space: 80, size: 40, values: TIME_TICKS }, ...valueAxes.map(valueAxis)];
}

export function drawThresholds(plot: uPlot, valueAxes: PlotAxis[]): void {
  const { ctx, bbox } = plot;
  ctx.save();
  ctx.lineWidth = uPlot.pxRatio;
  for (const [i, { thresholds = [] }] of valueAxes.entries()) {
    const { min = 0, max = 0 } = plot.scales[scaleKey(i)]!;
    const y = (value: number) => plot.valToPos(Math.min(max, Math.max(min, value)), scaleKey(i), true);
    for (const { value, colour, dash, areaTo } of thresholds) {
      ctx.fillStyle = `${colour}1f`;
      if (areaTo !== undefined) ctx.fillRect(bbox.left, y(areaTo), bbox.width, y(value) - y(areaTo));
      if (!dash || value < min || value > max) continue;
      ctx.strokeStyle = colour;
      ctx.setLineDash(dash);
      ctx.stroke(new Path2D(`M${bbox.left} ${y(value)}h${bbox.width}`));
    }
  }
  ctx.restore();
}
