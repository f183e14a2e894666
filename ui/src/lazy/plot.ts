// Draws lines, heatmaps and exemplars with uPlot. It is a separate bundle; the page owns the legend and tooltip.

import uPlot from "uplot";
import { formatValue } from "../text/number";
import { axesOf, drawThresholds, type PlotAxis, scaleKey, scaleOf } from "./plot_axes";

export interface PlotLine {
  colour: string;
  /** One for each instant; `null` is a gap, and the line passes through `undefined`. */
  values: (number | null | undefined)[];
  /** A position in `axes`. */
  axis?: number;
  shape?: keyof typeof SHAPES;
  width?: number;
  dash?: number[];
  hasPoints?: boolean;
  fillOpacity?: number;
  /** In a heatmap, a colour for each instant. It replaces the shades of `colour`. */
  cellColours?: string[];
  /** In a stack, the position of the line at which the fill ends. */
  below?: number;
}

export interface PlotCursor {
  line: number;
  step: number;
  /** The marker under the pointer, if any. It takes precedence over the line. */
  marker?: number;
  colour: string;
  /** In pixels from the corner of the host. */
  left: number;
  top: number;
}

export interface PlotContent {
  lines: PlotLine[];
  /** The values are running sums, and the area between two lines is filled. */
  isStacked?: boolean;
  isFromZero?: boolean;
  /** Makes it a heatmap, in which line `i` is the row between bounds `i` and `i + 1`. */
  rowBounds?: number[];
  /** The width of a heatmap's cells, if the instants are not evenly spaced. */
  cellSeconds?: number;
  axes?: PlotAxis[];
  /** In a heatmap, a marker's value counts rows. */
  markers: { seconds: number; value: number }[];
}

export interface PlotSettings extends PlotContent {
  /** In seconds. */
  instants: number[];
  /** In seconds. By default, the plot spans the instants. */
  timeRange?: [number, number];
  /** Plots in the same group show each other's cursor. */
  cursorGroup?: string;
  isUtc: boolean;
  onCursor: (cursor: PlotCursor | undefined) => void;
  onZoom?: (startMs: number, endMs: number) => void;
}

const DRAG_PIXELS_MIN = 8;
const MARKER_COLOUR = "#e0457b";
const MARKER_PIXELS = 5;

const SHAPES = {
  bars: uPlot.paths.bars!({ size: [0.6, 100] }),
  points: () => null,
  stepBefore: uPlot.paths.stepped!({ align: -1 }),
  stepAfter: uPlot.paths.stepped!({ align: 1 }),
};

const HIDDEN_SERIES: uPlot.Series = { paths: () => null, points: { show: false } };

/** Fills `host`, and follows its size. Returns what takes the plot away. */
export function drawPlot(host: HTMLElement, settings: PlotSettings): () => void {
  const { instants, timeRange, cursorGroup, isStacked, rowBounds, isUtc, onZoom } = settings;
  const lines = settings.lines.map((line, i) =>
    isStacked ? { ...line, fillOpacity: 0.4, below: i > 0 ? i - 1 : undefined } : line,
  );
  const axes = valueAxes(settings);
  // Only the cursor is shared. A shared drag would zoom once for each plot.
  const sync = { key: cursorGroup ?? "", filters: { pub: (type: string) => type === "mousemove" } };
  const size = () => ({ width: host.clientWidth, height: host.clientHeight });
  const options: uPlot.Options = {
    ...size(),
    legend: { show: false },
    padding: [12, axes.some((it) => it.isRight) ? 0 : 24, 0, 0],
    tzDate: (seconds) => (isUtc ? uPlot.tzDate(new Date(seconds * 1000), "Etc/UTC") : new Date(seconds * 1000)),
    cursor: {
      y: false,
      points: { show: false },
      drag: { x: !!onZoom, y: false, setScale: false },
      ...(cursorGroup && { sync }),
    },
    scales: {
      x: timeRange ? { range: timeRange } : {},
      ...Object.fromEntries(axes.map((axis, i) => [scaleKey(i), scaleOf(axis)])),
    },
    axes: axesOf(host, axes),
    series: [{}, ...lines.map((line) => (rowBounds ? HIDDEN_SERIES : series(line)))],
    bands: lines.flatMap(({ below, values }, i): uPlot.Band[] =>
      below === undefined ? [] : [{ series: [i + 1, below + 1], dir: values.some((it) => it! > 0) ? -1 : 1 }],
    ),
    hooks: {
      drawAxes: [(plot) => drawThresholds(plot, axes)],
      draw: [(plot) => rowBounds && drawCells(plot, settings), (plot) => drawMarkers(plot, settings)],
      setCursor: [
        (plot) => settings.onCursor(!cursorGroup || host.matches(":hover") ? cursorOf(plot, settings) : undefined),
      ],
      setSelect: [(plot) => zoom(plot, onZoom)],
    },
  };
  const plot = new uPlot(options, [instants, ...lines.map((line) => line.values)], host);
  const observer = new ResizeObserver(() => {
    if (plot.width !== host.clientWidth || plot.height !== host.clientHeight) plot.setSize(size());
  });
  observer.observe(host);
  return () => {
    observer.disconnect();
    plot.destroy();
  };
}

function valueAxes({ axes, lines, rowBounds, markers, isStacked, isFromZero }: PlotContent): PlotAxis[] {
  if (rowBounds) {
    const format = (ticks: number[]) => ticks.map((tick) => formatValue(rowBounds[tick]!));
    return [{ min: 0, max: lines.length, steps: "whole", format, ...axes?.[0] }];
  }
  return axes ?? [{ includes: [...markers.map(({ value }) => value), ...(isStacked || isFromZero ? [0] : [])] }];
}

function series({
  colour,
  values,
  axis,
  shape,
  width = 1.5,
  dash,
  hasPoints = false,
  fillOpacity,
}: PlotLine): uPlot.Series {
  // A value between two gaps has no line, so it gets a dot.
  const isGap = (i: number) => i < 0 || i >= values.length || values[i] === null;
  const lone = hasPoints ? [] : [...values.keys()].filter((i) => !isGap(i) && isGap(i - 1) && isGap(i + 1));
  return {
    ...(shape && { paths: SHAPES[shape] }),
    scale: scaleKey(axis),
    stroke: colour,
    width,
    dash,
    fill: fillOpacity
      ? colour +
        Math.round(255 * fillOpacity)
          .toString(16)
          .padStart(2, "0")
      : undefined,
    points: { show: hasPoints, filter: () => (lone.length > 0 ? lone : null), size: 5, fill: colour },
  };
}

/** A cell's opacity is the square root of its share of the largest, so that rare observations stay visible. */
function drawCells(plot: uPlot, { lines: rows, cellSeconds }: PlotContent): void {
  const { ctx, bbox } = plot;
  const instants = plot.data[0];
  const most = rows.flatMap(({ values }) => values).reduce<number>((a, b) => Math.max(a, b ?? 0), 0);
  const x = (seconds: number) => plot.valToPos(seconds, "x", true);
  const width = cellSeconds ? x(cellSeconds) - x(0) : bbox.width / Math.max(1, instants.length - 1);
  const clamp = (x: number) => Math.round(Math.min(Math.max(x, bbox.left), bbox.left + bbox.width));
  ctx.save();
  for (const [row, { colour, values, cellColours }] of rows.entries()) {
    const [top, bottom] = [Math.round(plot.valToPos(row + 1, "y", true)), Math.round(plot.valToPos(row, "y", true))];
    const margin = cellColours ? Math.floor((bottom - top) / 10) : 0;
    for (const [step, value] of values.entries()) {
      if (value == null || (value <= 0 && !cellColours)) continue;
      const [left, right] = [clamp(x(instants[step]!) - width / 2), clamp(x(instants[step]!) + width / 2)];
      ctx.fillStyle = cellColours?.[step] ?? colour;
      ctx.globalAlpha = cellColours ? 0.85 : 0.08 + 0.92 * Math.sqrt(value / most);
      ctx.fillRect(left, top + margin, right - left, bottom - top - 2 * margin);
    }
  }
  ctx.restore();
}

function drawMarkers(plot: uPlot, { markers }: PlotContent): void {
  const { ctx } = plot;
  const radius = MARKER_PIXELS * uPlot.pxRatio;
  ctx.save();
  ctx.fillStyle = MARKER_COLOUR;
  for (const { seconds, value } of markers) {
    const [x, y] = [plot.valToPos(seconds, "x", true), plot.valToPos(value, "y", true)];
    ctx.beginPath();
    ctx.moveTo(x - radius, y);
    ctx.lineTo(x, y - radius);
    ctx.lineTo(x + radius, y);
    ctx.lineTo(x, y + radius);
    ctx.fill();
  }
  ctx.restore();
}

function cursorOf(plot: uPlot, { lines, rowBounds, markers }: PlotContent): PlotCursor | undefined {
  const { idx: step, left = -1, top = -1 } = plot.cursor;
  if (step == null || top < 0) return undefined;
  const place = (seconds: number, value: number, axis?: number) => ({
    left: plot.over.offsetLeft + plot.valToPos(seconds, "x"),
    top: plot.over.offsetTop + plot.valToPos(value, scaleKey(axis)),
  });
  const marker = markers.findIndex(
    ({ seconds, value }) =>
      Math.hypot(plot.valToPos(seconds, "x") - left, plot.valToPos(value, "y") - top) <= MARKER_PIXELS + 2,
  );
  if (marker >= 0) {
    const { seconds, value } = markers[marker]!;
    return { line: 0, step, marker, colour: MARKER_COLOUR, ...place(seconds, value) };
  }
  let best: { line: number; height: number; distance: number } | undefined;
  for (const [line, { values, axis }] of lines.entries()) {
    const height = rowBounds ? line + 0.5 : values[step];
    if (height == null) continue;
    const distance = Math.abs(plot.valToPos(height, scaleKey(axis)) - top);
    if (!best || distance < best.distance) best = { line, height, distance };
  }
  if (!best) return undefined;
  const { colour, cellColours, axis } = lines[best.line]!;
  return {
    line: best.line,
    step,
    colour: cellColours?.[step] ?? colour,
    ...place(plot.data[0][step]!, best.height, axis),
  };
}

function zoom(plot: uPlot, onZoom: PlotSettings["onZoom"]): void {
  const { left, width } = plot.select;
  plot.setSelect({ left: 0, top: 0, width: 0, height: 0 }, false);
  if (width >= DRAG_PIXELS_MIN) onZoom?.(plot.posToVal(left, "x") * 1000, plot.posToVal(left + width, "x") * 1000);
}
