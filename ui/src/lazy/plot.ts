// Draws lines, heatmaps and exemplars with uPlot. It is a separate bundle; the page owns the legend and tooltip.

import uPlot from "uplot";
import { formatValue } from "../text/number";

export interface PlotLine {
  colour: string;
  /** One for each instant; `null` is a gap. */
  values: (number | null)[];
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
  /** In a heatmap, a marker's value counts rows. */
  markers: { seconds: number; value: number }[];
}

export interface PlotSettings extends PlotContent {
  /** In seconds. */
  instants: number[];
  isUtc: boolean;
  onCursor: (cursor: PlotCursor | undefined) => void;
  onZoom?: (startMs: number, endMs: number) => void;
}

const FONT = "12px system-ui, sans-serif";
const DRAG_PIXELS_MIN = 8;
const MARKER_COLOUR = "#e0457b";
const MARKER_PIXELS = 5;

/** In uPlot's form: the distance of ticks, their text, and the text where a year, a month or a day begins. */
const TIME_TICKS = [
  [365 * 86_400, "{YYYY}", null, null, null, null, null, null, 1],
  [28 * 86_400, "{MMM}", "\n{YYYY}", null, null, null, null, null, 1],
  [86_400, "{MMM} {D}", "\n{YYYY}", null, null, null, null, null, 1],
  [60, "{HH}:{mm}", "\n{MMM} {D}", null, "\n{MMM} {D}", null, null, null, 1],
  [1, "{HH}:{mm}:{ss}", "\n{MMM} {D}", null, "\n{MMM} {D}", null, null, null, 1],
  [0.001, ":{ss}.{fff}", "\n{HH}:{mm}", null, null, null, "\n{HH}:{mm}", null, 1],
];

const HIDDEN_SERIES: uPlot.Series = { paths: () => null, points: { show: false } };

/** Fills `host`, and follows its size. Returns what takes the plot away. */
export function drawPlot(host: HTMLElement, settings: PlotSettings): () => void {
  const { instants, lines, isStacked = false, rowBounds, isUtc, onZoom } = settings;
  const size = () => ({ width: host.clientWidth, height: host.clientHeight });
  const options: uPlot.Options = {
    ...size(),
    legend: { show: false },
    padding: [12, 24, 0, 0],
    tzDate: (seconds) => (isUtc ? uPlot.tzDate(new Date(seconds * 1000), "Etc/UTC") : new Date(seconds * 1000)),
    cursor: { y: false, points: { show: false }, drag: { x: !!onZoom, y: false, setScale: false } },
    scales: { y: { range: (_, min, max) => valueRange(min, max, settings) } },
    axes: axes(host, rowBounds),
    series: [{}, ...lines.map((line, i) => (rowBounds ? HIDDEN_SERIES : series(line, isStacked, i)))],
    bands: isStacked ? lines.slice(1).map(({ colour }, i) => ({ series: [i + 2, i + 1], fill: `${colour}66` })) : [],
    hooks: {
      draw: [(plot) => rowBounds && drawCells(plot, lines), (plot) => drawMarkers(plot, settings)],
      setCursor: [(plot) => settings.onCursor(cursorOf(plot, settings))],
      setSelect: [(plot) => zoom(plot, onZoom)],
    },
  };
  const plot = new uPlot(options, [instants, ...lines.map((line) => line.values)], host);
  const observer = new ResizeObserver(() => plot.setSize(size()));
  observer.observe(host);
  return () => {
    observer.disconnect();
    plot.destroy();
  };
}

function valueRange(min: number | null, max: number | null, content: PlotContent): uPlot.Range.MinMax {
  if (content.rowBounds) return [0, content.lines.length];
  const values = [...content.markers.map(({ value }) => value), ...(min === null || max === null ? [] : [min, max])];
  if (values.length === 0) return [0, 1];
  if (content.isStacked || content.isFromZero) values.push(0);
  return uPlot.rangeNum(
    values.reduce((a, b) => Math.min(a, b)),
    values.reduce((a, b) => Math.max(a, b)),
    0.1,
    true,
  );
}

/** The style sheet gives the host the colours of the axes. */
function axes(host: HTMLElement, rowBounds: number[] | undefined): uPlot.Axis[] {
  const { color, borderTopColor } = getComputedStyle(host);
  const axis = { stroke: color, font: FONT, grid: { stroke: borderTopColor, width: 1 }, ticks: { show: false } };
  return [
    { ...axis, space: 80, size: 44, values: TIME_TICKS },
    {
      ...axis,
      ...(rowBounds && { incrs: [1, 2, 5, 10, 20] }),
      values: (_, ticks) => ticks.map((tick) => (rowBounds ? formatValue(rowBounds[tick]!) : formatValue(tick, 10))),
      size: (_, texts) => 16 + 7.5 * Math.max(3, ...(texts ?? []).map((text) => text.length)),
    },
  ];
}

function series({ colour, values }: PlotLine, isStacked: boolean, position: number): uPlot.Series {
  // A value between two gaps has no line, so it gets a dot.
  const lone = values.flatMap((value, i) =>
    value !== null && values[i - 1] == null && values[i + 1] == null ? i : [],
  );
  return {
    stroke: colour,
    width: 1.5,
    fill: isStacked && position === 0 ? `${colour}66` : undefined,
    points: { show: false, filter: () => (lone.length > 0 ? lone : null), size: 5, fill: colour },
  };
}

/** A cell's opacity is the square root of its share of the largest, so that rare observations stay visible. */
function drawCells(plot: uPlot, rows: PlotLine[]): void {
  const { ctx, bbox } = plot;
  const instants = plot.data[0];
  const most = rows.flatMap(({ values }) => values).reduce<number>((a, b) => Math.max(a, b ?? 0), 0);
  const width = bbox.width / Math.max(1, instants.length - 1);
  const clamp = (x: number) => Math.round(Math.min(Math.max(x, bbox.left), bbox.left + bbox.width));
  ctx.save();
  for (const [row, { colour, values }] of rows.entries()) {
    const [top, bottom] = [Math.round(plot.valToPos(row + 1, "y", true)), Math.round(plot.valToPos(row, "y", true))];
    ctx.fillStyle = colour;
    for (const [step, value] of values.entries()) {
      if (value === null || value <= 0) continue;
      const [left, right] = [clamp(bbox.left + (step - 0.5) * width), clamp(bbox.left + (step + 0.5) * width)];
      ctx.globalAlpha = 0.08 + 0.92 * Math.sqrt(value / most);
      ctx.fillRect(left, top, right - left, bottom - top);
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
  const place = (seconds: number, value: number) => ({
    left: plot.over.offsetLeft + plot.valToPos(seconds, "x"),
    top: plot.over.offsetTop + plot.valToPos(value, "y"),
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
  for (const [line, { values }] of lines.entries()) {
    const height = rowBounds ? line + 0.5 : values[step];
    if (height == null) continue;
    const distance = Math.abs(plot.valToPos(height, "y") - top);
    if (!best || distance < best.distance) best = { line, height, distance };
  }
  return (
    best && { line: best.line, step, colour: lines[best.line]!.colour, ...place(plot.data[0][step]!, best.height) }
  );
}

function zoom(plot: uPlot, onZoom: PlotSettings["onZoom"]): void {
  const { left, width } = plot.select;
  plot.setSelect({ left: 0, top: 0, width: 0, height: 0 }, false);
  if (width >= DRAG_PIXELS_MIN) onZoom?.(plot.posToVal(left, "x") * 1000, plot.posToVal(left + width, "x") * 1000);
}
