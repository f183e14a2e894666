// One graph of Explore. It runs its query only while it is in view.

import type { RefObject } from "preact";
import { useLayoutEffect, useMemo, useRef, useState } from "preact/hooks";
import { request, withParameters } from "../../api/request";
import { useAnswer } from "../../api/use_answer";
import type { PlotAxis } from "../../lazy/plot_axes";
import { Empty } from "../../parts/layout";
import { Annotations, FailureNotice, Loading } from "../../parts/notice";
import { formatTicks, formatUnit, isBinaryUnit } from "../dashboards/model/units";
import { Canvas } from "../query/canvas";
import { useColours } from "../query/graph";
import { type Grid, gridParameters, NEW_PANEL, writePanels, zoomedRange } from "../query/panel_state";
import { type QueryResult, type Series, seriesOf, valuesOnGrid } from "../query/result";
import { graphQuery, unrecorded, type View } from "./queries";
import { changeState, type Scope } from "./scope";

/** Summaries have a few quantiles, but nothing enforces that. */
const LINES_MAX = 10;

export function queryPageUrl(expr: string, { rangeMs, endMs }: Scope, tab: "graph" | "table" = "graph"): string {
  return `query${writePanels([{ ...NEW_PANEL, expr, tab, isRange: tab === "graph", rangeMs, endMs }])}`;
}

/** No unit of Explore depends on the time zone. */
export function formatAmount(value: number | null | undefined, unit: string): string {
  return value == null || Number.isNaN(value) ? "–" : formatUnit(value, { unit }, "utc");
}

function useIsVisible(element: RefObject<HTMLElement | null>): boolean {
  const [isVisible, setVisible] = useState(false);
  useLayoutEffect(() => {
    const observer = new IntersectionObserver((entries) => setVisible(entries.at(-1)!.isIntersecting));
    observer.observe(element.current!);
    return () => observer.disconnect();
  }, []);
  return isVisible;
}

interface ChartProps {
  view: View;
  scope: Scope;
  /** Names the graph for screen readers. */
  name: string;
  /** The graphs of a breakdown do not repeat the overview's legend for one line, nor its infos. */
  isOverview?: boolean;
}

export function Chart(props: ChartProps) {
  const element = useRef<HTMLDivElement>(null);
  // Out of view, a graph keeps the properties with which it was last seen, so a change starts no query.
  const seen = useRef<ChartProps>(null);
  if (useIsVisible(element)) seen.current = props;
  return (
    <div ref={element} class="stack close explored">
      {seen.current && <QueriedChart {...seen.current} />}
    </div>
  );
}

function QueriedChart(props: ChartProps) {
  const { view, scope, isOverview } = props;
  const { grid, round } = scope;
  const query = graphQuery(view, unrecorded(scope.filters), grid);
  const load = async (_: number, signal: AbortSignal) => {
    const body = new URLSearchParams(withParameters("", { query, ...gridParameters(grid) }));
    const answer = await request<QueryResult>("api/v1/query_range", { method: "POST", body, signal });
    return { ...answer, value: { series: seriesOf(answer.value), grid } };
  };
  const { answer, failure, isLoading } = useAnswer(query, { load, round });
  if (failure) return <FailureNotice failure={failure} />;
  if (!answer) return <Loading />;
  return (
    <div class="stack close" aria-busy={isLoading}>
      <Annotations answer={isOverview ? answer : { ...answer, infos: [] }} />
      <Lines {...props} {...answer.value} />
    </div>
  );
}

function axisOf(unit: string): PlotAxis {
  const steps = isBinaryUnit(unit) ? "binary" : unit === "s" ? "seconds" : undefined;
  return { format: (ticks) => formatTicks(ticks, unit, "utc"), steps, includes: [0] };
}

function Lines({ view, name, isOverview, series, grid }: ChartProps & { series: Series[]; grid: Grid }) {
  const { title, unit, lineLabel } = view;
  const colours = useColours();
  const content = useMemo(() => {
    const lines = series.slice(-LINES_MAX).map((one, i) => ({
      title: lineLabel ? `${lineLabel} ${one.labels[lineLabel] ?? "missing"}` : title,
      colour: colours[i % colours.length]!,
      values: valuesOnGrid(one, grid),
      fillOpacity: series.length === 1 ? 0.08 : undefined,
    }));
    return { lines, axes: [axisOf(unit)], markers: [] };
  }, [series, colours]);
  const { lines } = content;
  if (lines.every(({ values }) => values.every((value) => value === null)))
    return <Empty>{series.length > 0 ? "No observations" : "No data"} in this time range.</Empty>;
  const describe = (line: number, step: number) => (
    <>
      <strong>{formatAmount(lines[line]!.values[step], unit)}</strong>
      <span>{lines[line]!.title}</span>
    </>
  );
  const zoom = (startMs: number, endMs: number) => changeState(zoomedRange(startMs, endMs));
  return (
    <>
      <Canvas content={content} label={`${title} of ${name}`} describe={describe} grid={grid} onZoom={zoom} />
      {(isOverview || lineLabel) && (
        <div class="row chart-legend">
          {lines.map(({ title, colour, values }) => (
            <span>
              <span class="swatch" style={{ background: colour }} />
              {title}
              <span class="muted" title="Value at the end of the range">
                {formatAmount(values.at(-1), unit)}
              </span>
            </span>
          ))}
        </div>
      )}
    </>
  );
}
