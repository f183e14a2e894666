// Draws lines on a canvas with uPlot. It is a bundle of its own; the legend and the tooltip belong to the page.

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
  /** In pixels from the corner of the host. */
  left: number;
  top: number;
}

export interface PlotSettings {
  /** In seconds. */
  instants: number[];
  lines: PlotLine[];
  /** The values are running sums, and the room between two lines is filled. */
  isStacked: boolean;
  isFromZero: boolean;
  isUtc: boolean;
  onCursor: (cursor: PlotCursor | undefined) => void;
  onZoom?: (startMs: number, endMs: number) => void;
}

const FONT = "12px system-ui, sans-serif";
const DRAG_PIXELS_MIN = 8;

/** In uPlot's form: the distance of ticks, their text, and the text where a year, a month or a day begins. */
const TIME_TICKS = [
  [365 * 86_400, "{YYYY}", null, null, null, null, null, null, 1],
  [28 * 86_400, "{MMM}", "\n{YYYY}", null, null, null, null, null, 1],
  [86_400, "{MMM} {D}", "\n{YYYY}", null, null, null, null, null, 1],
  [60, "{HH}:{mm}", "\n{MMM} {D}", null, "\n{MMM} {D}", null, null, null, 1],
  [1, "{HH}:{mm}:{ss}", "\n{MMM} {D}", null, "\n{MMM} {D}", null, null, null, 1],
  [0.001, ":{ss}.{fff}", "\n{HH}:{mm}", null, null, null, "\n{HH}:{mm}", null, 1],
];

/** Fills `host`, and follows its size. Returns what takes the plot away. */
export function drawPlot(host: HTMLElement, settings: PlotSettings): () => void {
  const { instants, lines, isStacked, isFromZero, isUtc, onZoom } = settings;
  const size = () => ({ width: host.clientWidth, height: host.clientHeight });
  const options: uPlot.Options = {
    ...size(),
    legend: { show: false },
    padding: [12, 24, 0, 0],
    tzDate: (seconds) => (isUtc ? uPlot.tzDate(new Date(seconds * 1000), "Etc/UTC") : new Date(seconds * 1000)),
    cursor: { y: false, points: { show: false }, drag: { x: !!onZoom, y: false, setScale: false } },
    scales: { y: { range: (_, min, max) => valueRange(min, max, isStacked || isFromZero) } },
    axes: axes(host),
    series: [{}, ...lines.map((line, i) => series(line, isStacked, i))],
    bands: isStacked ? lines.slice(1).map(({ colour }, i) => ({ series: [i + 2, i + 1], fill: `${colour}66` })) : [],
    hooks: {
      setCursor: [(plot) => settings.onCursor(nearest(plot, lines))],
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

function valueRange(min: number | null, max: number | null, hasZero: boolean): uPlot.Range.MinMax {
  if (min === null || max === null) return [0, 1];
  return uPlot.rangeNum(hasZero ? Math.min(0, min) : min, hasZero ? Math.max(0, max) : max, 0.1, true);
}

/** The style sheet gives the host the colours of the axes. */
function axes(host: HTMLElement): uPlot.Axis[] {
  const { color, borderTopColor } = getComputedStyle(host);
  const axis = { stroke: color, font: FONT, grid: { stroke: borderTopColor, width: 1 }, ticks: { show: false } };
  return [
    { ...axis, space: 80, size: 44, values: TIME_TICKS },
    {
      ...axis,
      values: (_, ticks) => ticks.map((tick) => formatValue(tick, 10)),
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

function nearest(plot: uPlot, lines: PlotLine[]): PlotCursor | undefined {
  const { idx: step, top = -1 } = plot.cursor;
  if (step == null || top < 0) return undefined;
  let best: { line: number; y: number } | undefined;
  for (const [line, { values }] of lines.entries()) {
    const value = values[step];
    if (value == null) continue;
    const y = plot.valToPos(value, "y");
    if (!best || Math.abs(y - top) < Math.abs(best.y - top)) best = { line, y };
  }
  const left = plot.over.offsetLeft + plot.valToPos(plot.data[0][step]!, "x");
  return best && { line: best.line, step, left, top: plot.over.offsetTop + best.y };
}

function zoom(plot: uPlot, onZoom: PlotSettings["onZoom"]): void {
  const { left, width } = plot.select;
  plot.setSelect({ left: 0, top: 0, width: 0, height: 0 }, false);
  if (width >= DRAG_PIXELS_MIN) onZoom?.(plot.posToVal(left, "x") * 1000, plot.posToVal(left + width, "x") * 1000);
}
