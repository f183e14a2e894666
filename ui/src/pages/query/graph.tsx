// A result as a graph, with a legend that chooses lines and a tooltip for the nearest one.

import { useEffect, useMemo, useRef, useState } from "preact/hooks";
import type { PlotCursor } from "../../lazy/plot";
import { useBounded } from "../../parts/bounded";
import { Notice } from "../../parts/notice";
import { SeriesName, Time } from "../../parts/values";
import { isDark, useZone } from "../../shell/preferences";
import { useStore } from "../../store";
import type { Labels } from "../../text/labels";
import { counted, formatValue } from "../../text/number";
import type { Grid } from "./panel_state";
import { instantsOf, type Series, stack, valuesOnGrid } from "./result";

const LIGHT = "#0d8a94 #d9730d #5a5fd6 #d1407a #3f9129 #9a4fc9 #b08a00 #2b7fd4 #cf4332 #6b7785".split(" ");
const DARK = "#3cc8cf #f5a04a #9498ff #f57fb0 #7bcf62 #c990f0 #e3c43f #66b1fa #fa7d6e #a3afbd".split(" ");

interface Line {
  labels: Labels;
  colour: string;
  values: (number | null)[];
}

interface GraphProps {
  series: Series[];
  grid: Grid;
  isStacked: boolean;
  isFromZero: boolean;
  onZoom?: (startMs: number, endMs: number) => void;
}

export function Graph({ series, ...drawing }: GraphProps) {
  const [shown, more] = useBounded(series, 100, "series");
  const colours = useStore(isDark) ? DARK : LIGHT;
  const lines = useMemo(
    () =>
      shown.map((one, i) => ({
        labels: one.labels,
        colour: colours[i % colours.length]!,
        values: valuesOnGrid(one, drawing.grid),
      })),
    [shown, colours],
  );
  /** The positions of the lines that are drawn; none stands for all. */
  const [chosen, setChosen] = useState<number[]>([]);
  const isDrawn = (i: number) => chosen.length === 0 || chosen.includes(i);
  const drawn = useMemo(() => lines.filter((_, i) => isDrawn(i)), [lines, chosen]);
  const choose = (event: MouseEvent, i: number) => {
    const others = chosen.filter((other) => other !== i);
    if (event.ctrlKey || event.metaKey || event.shiftKey) setChosen(chosen.includes(i) ? others : [...chosen, i]);
    else setChosen(chosen.length === 1 && chosen[0] === i ? [] : [i]);
  };
  const hasHistograms = shown.some(({ samples }) => samples.some(([, value]) => typeof value !== "string"));
  return (
    <>
      {hasHistograms && (
        <Notice tone="info" title="Native histograms are drawn as their count.">
          <code>histogram_quantile</code> draws a quantile, and the table shows the buckets.
        </Notice>
      )}
      <Canvas lines={drawn} {...drawing} />
      <div class="legend" role="group" aria-label="Legend">
        {lines.map(({ labels, colour, values }, i) => (
          <button
            aria-pressed={isDrawn(i)}
            title="Click to draw only this series; Shift+click adds one"
            onClick={(event) => choose(event, i)}
          >
            <span class="swatch" style={{ background: colour }} />
            <SeriesName labels={labels} />
            <span class="muted">{formatValue(values.findLast((value) => value !== null) ?? NaN)}</span>
          </button>
        ))}
      </div>
      {more}
    </>
  );
}

function Canvas({ lines, grid, isStacked, isFromZero, onZoom }: Omit<GraphProps, "series"> & { lines: Line[] }) {
  const host = useRef<HTMLDivElement>(null);
  const zoom = useRef(onZoom);
  zoom.current = onZoom;
  const [bundle, setBundle] = useState<typeof import("../../lazy/plot") | "missing">();
  const [cursor, setCursor] = useState<PlotCursor>();
  const isUtc = useZone() === "utc";
  useEffect(() => void import("../../lazy/plot").then(setBundle, () => setBundle("missing")), []);
  useEffect(() => {
    if (!bundle || bundle === "missing") return;
    const values = lines.map((line) => line.values);
    const heights = isStacked ? stack(values) : values;
    return bundle.drawPlot(host.current!, {
      instants: instantsOf(grid),
      lines: lines.map(({ colour }, i) => ({ colour, values: heights[i]! })),
      isStacked,
      isFromZero,
      isUtc,
      onCursor: setCursor,
      onZoom: onZoom && ((startMs, endMs) => zoom.current?.(startMs, endMs)),
    });
  }, [bundle, lines, isStacked, isFromZero, isUtc]);

  if (bundle === "missing")
    return (
      <Notice tone="bad" title="The code for graphs has not come.">
        Reload the page.
      </Notice>
    );
  const line = cursor && lines[cursor.line];
  return (
    <div class="graph">
      <div ref={host} class="plot" role="img" aria-label={`Graph of ${counted(lines.length, "series", "series")}`} />
      {line && <Tooltip line={line} cursor={cursor} grid={grid} width={host.current!.clientWidth} />}
    </div>
  );
}

function Tooltip({ line, cursor, grid, width }: { line: Line; cursor: PlotCursor; grid: Grid; width: number }) {
  const { left, top, step } = cursor;
  const side = left < width / 2 ? { left: `${left + 14}px` } : { right: `${width - left + 14}px` };
  return (
    <>
      <span class="dot" style={{ left: `${left}px`, top: `${top}px`, background: line.colour }} />
      <div class="tooltip" style={{ ...side, top: `${top}px` }}>
        <strong>{line.values[step] ?? "no value"}</strong>
        <SeriesName labels={line.labels} />
        <span class="muted">
          <Time at={grid.startMs + step * grid.stepMs} />
        </span>
      </div>
    </>
  );
}
