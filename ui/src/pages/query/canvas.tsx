// The canvas of a graph or heatmap, with a tooltip for the nearest value or exemplar.

import type { ComponentChildren } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";
import type { PlotContent, PlotCursor } from "../../lazy/plot";
import { Notice } from "../../parts/notice";
import { LabelChips, SeriesName, Time } from "../../parts/values";
import { useZone } from "../../shell/preferences";
import type { Exemplar } from "./exemplars";
import type { Grid } from "./panel_state";
import { instantsOf } from "./result";

/** What a graph and a heatmap have in common. */
export interface Drawing {
  grid: Grid;
  exemplars?: Exemplar[];
  onZoom?: (startMs: number, endMs: number) => void;
}

interface CanvasProps extends Drawing {
  /** Drawn again whenever it is another object. */
  content: PlotContent;
  label: string;
  /** The value and the name of a line or row at a step. */
  describe: (line: number, step: number) => ComponentChildren;
}

export function Canvas({ content, label, describe, grid, exemplars, onZoom }: CanvasProps) {
  const host = useRef<HTMLDivElement>(null);
  const zoom = useRef(onZoom);
  zoom.current = onZoom;
  const [bundle, setBundle] = useState<typeof import("../../lazy/plot") | "missing">();
  const [pointed, setPointed] = useState<{ content: PlotContent; cursor?: PlotCursor }>();
  const isUtc = useZone() === "utc";
  useEffect(() => void import("../../lazy/plot").then(setBundle, () => setBundle("missing")), []);
  useEffect(() => {
    if (!bundle || bundle === "missing") return;
    return bundle.drawPlot(host.current!, {
      ...content,
      instants: instantsOf(grid),
      isUtc,
      onCursor: (cursor) => setPointed({ content, cursor }),
      onZoom: onZoom && ((startMs, endMs) => zoom.current?.(startMs, endMs)),
    });
  }, [bundle, content, isUtc]);

  if (bundle === "missing")
    return (
      <Notice tone="bad" title="The graph library could not be loaded.">
        Reload the page.
      </Notice>
    );
  // The positions in a cursor are only valid for the content that it was over.
  const cursor = pointed?.content === content ? pointed.cursor : undefined;
  const exemplar = cursor?.marker === undefined ? undefined : exemplars?.[cursor.marker];
  const atMs = exemplar ? exemplar.seconds * 1000 : grid.startMs + (cursor?.step ?? 0) * grid.stepMs;
  return (
    <div class="graph">
      <div ref={host} class="plot" role="img" aria-label={label} />
      {cursor && (
        <Tooltip cursor={cursor} width={host.current!.clientWidth} atMs={atMs}>
          {exemplar ? <ExemplarText {...exemplar} /> : describe(cursor.line, cursor.step)}
        </Tooltip>
      )}
    </div>
  );
}

function ExemplarText({ value, labels, series }: Exemplar) {
  return (
    <>
      <strong>Exemplar: {value}</strong>
      <LabelChips labels={labels} />
      <SeriesName labels={series} />
    </>
  );
}

function Tooltip(props: { cursor: PlotCursor; width: number; atMs: number; children: ComponentChildren }) {
  const { cursor, width, atMs, children } = props;
  const { left, top, colour } = cursor;
  const side = left < width / 2 ? { left: `${left + 14}px` } : { right: `${width - left + 14}px` };
  return (
    <>
      <span class="dot" style={{ left: `${left}px`, top: `${top}px`, background: colour }} />
      <div class="tooltip" style={{ ...side, top: `${top}px` }}>
        {children}
        <span class="muted">
          <Time at={atMs} />
        </span>
      </div>
    </>
  );
}
