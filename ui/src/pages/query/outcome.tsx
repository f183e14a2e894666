// Runs the query of a panel, and shows what has come of it.

import { useMemo, useState } from "preact/hooks";
import type { Failure } from "../../api/failure";
import { type Answer, withParameters } from "../../api/request";
import { useAnswer } from "../../api/use_answer";
import { CsvButton } from "../../parts/export";
import { Empty } from "../../parts/layout";
import { Annotations, FailureNotice } from "../../parts/notice";
import { Time } from "../../parts/values";
import { formatElapsed, parseDuration } from "../../text/duration";
import { counted } from "../../text/number";
import { EmptyResult } from "./empty_result";
import { ExemplarTable, useExemplars } from "./exemplars";
import { Explain, type Explanation } from "./explain";
import { Graph } from "./graph";
import { HeatmapGraph } from "./heatmap_graph";
import { type Grid, gridOf, gridParameters, type PanelState } from "./panel_state";
import { errorPlace } from "./parse_error";
import { csvRows, type QueryResult, seriesOf } from "./result";
import { ResultTable } from "./result_table";
import { Trace } from "./trace";

interface OutcomeProps {
  state: PanelState;
  /** A new number runs the same query again. */
  round: number;
  /** Without it, the graph cannot be zoomed. */
  onChange?: (change: Partial<PanelState>) => void;
}

function pathOf({ expr, tab, isRange, endMs }: PanelState, grid: Grid): string {
  const route = tab === "explain" ? "query_explain" : isRange ? "query_range" : "query";
  const when = isRange ? gridParameters(grid) : { time: endMs === undefined ? undefined : endMs / 1000 };
  return withParameters(`api/v1/${route}`, { query: expr, ...when, trace: tab === "trace" ? 1 : undefined });
}

export function Outcome({ state, round, onChange }: OutcomeProps) {
  const { expr, tab } = state;
  const pathAt = (nowMs: number) => pathOf(state, gridOf(state, nowMs));
  // The same for each refresh, so that a result stays until the next one has come.
  const path = pathAt(0);
  const everyMs = tab === "table" || tab === "graph" ? parseDuration(state.refresh) : undefined;
  const [stopped, setStopped] = useState("");
  const isStopped = stopped === `${round} ${path}`;
  const asking = { pathAt, everyMs, asForm: true, round };
  const { answer, askedMs = 0, failure, isLoading } = useAnswer<unknown>(isStopped ? undefined : path, asking);
  const grid = useMemo(() => gridOf(state, askedMs), [answer]);
  if (isStopped) return <Empty>The query was stopped.</Empty>;
  if (isLoading) {
    return (
      <p class={`empty loading waits-for-${tab}`} role="status">
        Running… <button onClick={() => setStopped(`${round} ${path}`)}>Stop</button>
      </p>
    );
  }
  if (!answer || (failure && !everyMs)) return failure ? <QueryFailure expr={expr} failure={failure} /> : null;
  return (
    <>
      {failure && (
        <FailureNotice failure={failure}>
          <p>
            The result below is from <Time at={askedMs} />.
          </p>
        </FailureNotice>
      )}
      <Annotations answer={answer} />
      {tab === "explain" ? (
        <Explain explanation={answer.value as Explanation} />
      ) : (
        <Result answer={answer as Answer<QueryResult>} state={state} grid={grid} onChange={onChange} />
      )}
    </>
  );
}

function Result(props: Omit<OutcomeProps, "round"> & { answer: Answer<QueryResult>; grid: Grid }) {
  const { answer, state, grid, onChange } = props;
  const series = useMemo(() => seriesOf(answer.value), [answer]);
  const showsExemplars = state.tab === "graph" && state.hasExemplars && series.length > 0;
  const { exemplars, failure } = useExemplars(showsExemplars ? state.expr : undefined, grid);
  const zoom = (startMs: number, endMs: number) =>
    onChange?.({ endMs, rangeMs: Math.max(1, Math.round((endMs - startMs) / 1000)) * 1000 });
  const view = () => {
    if (state.tab === "trace") return answer.trace && <Trace root={answer.trace} />;
    if (series.length === 0) return <EmptyResult expr={state.expr} atMs={state.isRange ? grid.endMs : state.endMs} />;
    if (state.tab === "table") return <ResultTable series={series} type={answer.value.resultType} />;
    const drawing = { series, grid, exemplars, onZoom: onChange && zoom };
    if (state.displayMode === "heatmap") return <HeatmapGraph {...drawing} />;
    return <Graph {...drawing} isStacked={state.displayMode === "stacked"} isFromZero={state.isFromZero} />;
  };
  return (
    <>
      {view()}
      {failure && <FailureNotice failure={failure} />}
      {exemplars && <ExemplarTable exemplars={exemplars} />}
      <div class="row apart">
        <span class="muted" role="status">
          {counted(series.length, "series", "series")} in {formatElapsed(answer.seconds)}
        </span>
        {series.length > 0 && <CsvButton name="query" rows={() => csvRows(series)} />}
      </div>
    </>
  );
}

export function QueryFailure({ expr, failure }: { expr: string; failure: Failure }) {
  const place = errorPlace(expr, failure.message);
  return (
    <FailureNotice failure={failure}>
      {place && (
        <pre>
          {place.before}
          <mark>{place.at}</mark>
          {place.after}
        </pre>
      )}
    </FailureNotice>
  );
}
