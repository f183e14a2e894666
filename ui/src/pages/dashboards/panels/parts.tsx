// The parts that visualizations share: their input, a scrolling box, a table, text colours, and the plot.

import type { ComponentChildren } from "preact";
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import type { PlotContent, PlotCursor } from "../../../lazy/plot";
import { useBundle } from "../../../parts/bundle";
import { type Sorting, Table, type TableProps } from "../../../parts/table";
import { setParameters, useParameter } from "../../../shell/address";
import { formatTime } from "../../../text/time";
import { readable } from "../model/colours";
import type { StyledFrame } from "../model/fields";
import type { Plan } from "../model/queries";
import type { Panel, PanelOptions } from "../model/schema";
import { formatSorting, parseSorting } from "../model/sorting";
import type { TimeRange } from "../model/time_range";
import { zoomTo } from "../scope";

export interface VisualizationProps {
  frames: StyledFrame[];
  panel: Panel;
  options: PanelOptions;
  plan: Plan;
  panelKey: string;
}

/** Can take the focus, so that the keyboard can scroll it. */
export function Scrolling(props: { label: string; class?: string; title?: string; children: ComponentChildren }) {
  return (
    <div
      class={`panel-scroll ${props.class ?? ""}`}
      role="group"
      aria-label={props.label}
      title={props.title}
      tabIndex={0}
    >
      {props.children}
    </div>
  );
}

/** The order in the URL takes precedence over the one that is `saved` in the file. */
export function SortedTable<Row>({
  panelKey,
  saved,
  ...table
}: TableProps<Row> & { panelKey: string; saved: Sorting }) {
  const parameter = `sort-${panelKey}`;
  const sorting = parseSorting(useParameter(parameter), table.columns) ?? saved;
  const setSorting = (chosen: Sorting) => setParameters({ [parameter]: formatSorting(chosen) }, "replace");
  return <Table {...table} sortingState={[sorting, setSorting]} />;
}

export function SeriesName({ title, colour }: { title: string; colour: string }) {
  return (
    <>
      <span class="swatch" style={{ background: colour }} />
      <span class="clipped">{title}</span>
    </>
  );
}

export function textStyle(colour: string) {
  return { color: `light-dark(${readable(colour, false)}, ${readable(colour, true)})` };
}

export function backgroundStyle(colour: string) {
  return { background: readable(colour, false), color: "#fff" };
}

interface PlotProps {
  /** Drawn again whenever it is another object. */
  content: PlotContent;
  timesMs: number[];
  range: TimeRange;
  label: string;
  describe?: (line: number, step: number) => ComponentChildren;
}

export function Plot({ content, timesMs, range, label, describe }: PlotProps) {
  const host = useRef<HTMLDivElement>(null);
  const [bundle, standIn] = useBundle(() => import("../../../lazy/plot"));
  const [pointed, setPointed] = useState<PlotCursor & { content: PlotContent }>();
  useLayoutEffect(
    () =>
      bundle?.drawPlot(host.current!, {
        ...content,
        instants: timesMs.map((ms) => ms / 1000),
        timeRange: [range.fromMs / 1000, range.toMs / 1000],
        isUtc: range.zone === "utc",
        cursorGroup: "dashboard",
        onCursor: (cursor) => setPointed(cursor && { ...cursor, content }),
        onZoom: zoomTo,
      }),
    [bundle, content],
  );
  if (!bundle) return <div class="graph">{standIn}</div>;
  return (
    <div class="graph">
      <div ref={host} class="plot" role="img" aria-label={label} />
      {describe && pointed?.content === content && (
        <Tooltip cursor={pointed} host={host.current!}>
          <span class="muted">{formatTime(timesMs[pointed.step]!, range.zone)}</span>
          {describe(pointed.line, pointed.step)}
        </Tooltip>
      )}
    </div>
  );
}

/** May be larger than its panel, so it is placed within the window. */
function Tooltip({ cursor, host, children }: { cursor: PlotCursor; host: HTMLElement; children: ComponentChildren }) {
  const box = useRef<HTMLDivElement>(null);
  useLayoutEffect(() => {
    const { style, offsetWidth: width, offsetHeight: height } = box.current!;
    const corner = host.getBoundingClientRect();
    const x = corner.left + cursor.left;
    style.left = `${Math.max(4, x + width + 32 < innerWidth ? x + 14 : x - 14 - width)}px`;
    style.top = `${Math.max(4, Math.min(innerHeight - height - 4, corner.top + cursor.top - height / 2))}px`;
  });
  return (
    <>
      <span class="dot" style={{ left: `${cursor.left}px`, top: `${cursor.top}px`, background: cursor.colour }} />
      <div ref={box} class="tooltip">
        {children}
      </div>
    </>
  );
}
