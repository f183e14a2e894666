// Runs the expressions of a panel, and shows their results: in one graph, or else one below the other.

import { useMemo, useState } from "preact/hooks";
import type { Failure } from "../../api/failure";
import { useAnswer } from "../../api/use_answer";
import { CsvButton } from "../../parts/export";
import { Empty } from "../../parts/layout";
import { Annotations, FailureNotice } from "../../parts/notice";
import { Time } from "../../parts/values";
import { formatElapsed, parseDuration } from "../../text/duration";
import { counted } from "../../text/number";
import { evaluateAll, type Evaluation, pathOf, queriesOf, secondsOf } from "./evaluation";
import { ExemplarTable, useExemplars } from "./exemplars";
import { Explain, type Explanation } from "./explain";
import { Graph } from "./graph";
import { HeatmapGraph } from "./heatmap_graph";
import { OperandTree } from "./operand_tree";
import { type Grid, gridOf, type PanelState, zoomedRange } from "./panel_state";
import { errorPlace } from "./parse_error";
import { csvRows, type QueryResult, seriesOf } from "./result";
import { ResultTable } from "./result_table";
import { Trace } from "./trace";

interface OutcomeProps {
  state: PanelState;
  /** A new number runs the same query again. */
  round: number;
  onChange: (change: Partial<PanelState>) => void;
}

interface ResultProps extends Omit<OutcomeProps, "round"> {
  grid: Grid;
}

export function Outcome({ state, round, onChange }: OutcomeProps) {
  const { tab } = state;
  const queries = queriesOf(state);
  const load = (nowMs: number, signal: AbortSignal) => evaluateAll(pathOf(state, nowMs), queries, signal);
  // The subject is the same for each refresh, so that a result stays until the next one has come.
  const subject = JSON.stringify([pathOf(state, 0), queries]);
  const everyMs = tab === "table" || tab === "graph" ? parseDuration(state.refresh) : undefined;
  const [stopped, setStopped] = useState("");
  const isStopped = stopped === `${round} ${subject}`;
  const asking = { load, everyMs, round };
  const { answer, askedMs = 0, failure, isLoading } = useAnswer(isStopped ? undefined : subject, asking);
  const grid = useMemo(() => gridOf(state, askedMs), [answer]);
  if (isStopped) return <Empty>The query was stopped.</Empty>;
  if (isLoading) {
    return (
      <p class={`empty loading waits-for-${tab}`} role="status">
        Running… <button onClick={() => setStopped(`${round} ${subject}`)}>Stop</button>
      </p>
    );
  }
  if (!answer || (failure && !everyMs))
    return (
      <Details
        evaluation={{ ...queries[0]!, letter: "", failure }}
        state={state}
        grid={gridOf(state, Date.now())}
        onChange={onChange}
      />
    );
  const shared = { state, grid, onChange };
  return (
    <>
      {failure && (
        <FailureNotice failure={failure}>
          <p>
            The result below is from <Time at={askedMs} />.
          </p>
        </FailureNotice>
      )}
      {answer.value.map((evaluation) => (
        <Details key={evaluation.letter} evaluation={evaluation} {...shared} />
      ))}
      {sharesGraph(state) && <Result evaluations={answer.value} {...shared} />}
    </>
  );
}

/** Heatmaps stay apart, because the buckets of different histograms cannot be added. */
function sharesGraph({ tab, displayMode }: PanelState): boolean {
  return tab === "graph" && displayMode !== "heatmap";
}

/** Everything about one expression, except its lines in a shared graph. */
function Details({ evaluation, ...shared }: ResultProps & { evaluation: Evaluation }) {
  const { letter, expr, answer, failure } = evaluation;
  const { tab, isRange, endMs } = shared.state;
  const alone = useMemo(() => [evaluation], [evaluation]);
  const isShared = sharesGraph(shared.state);
  const isEmpty = (tab === "table" || tab === "graph") && !!answer && (answer.value as QueryResult).result.length === 0;
  if (isShared && answer && !isEmpty && answer.warnings.length + answer.infos.length === 0) return null;
  // Status 422 means that the expression parses, so its operands may show why it fails.
  const hasTree = isEmpty || (tab === "explain" && (!!answer || failure?.status === 422));
  return (
    <>
      {letter && <h3>Expression {letter}</h3>}
      {failure && <QueryFailure expr={expr} failure={failure} />}
      {answer && <Annotations answer={answer} />}
      {hasTree && <OperandTree expr={expr} atMs={isRange ? shared.grid.endMs : endMs} isEmpty={isEmpty} />}
      {answer && tab === "explain" && <Explain explanation={answer.value as Explanation} />}
      {answer && tab !== "explain" && !isShared && <Result evaluations={alone} {...shared} />}
    </>
  );
}

/** Only a graph of lines gets more than one evaluation. */
function Result({ evaluations, state, grid, onChange }: ResultProps & { evaluations: Evaluation[] }) {
  const groups = useMemo(
    () =>
      evaluations
        .map(({ letter, expr, answer }) => ({
          letter,
          expr,
          series: answer ? seriesOf(answer.value as QueryResult) : [],
        }))
        .filter(({ series }) => series.length > 0),
    [evaluations],
  );
  const series = useMemo(() => groups.flatMap((group) => group.series), [groups]);
  const { exemplars, failure } = useExemplars(state.tab === "graph" && state.hasExemplars ? groups : [], grid);
  const zoom = (startMs: number, endMs: number) => onChange(zoomedRange(startMs, endMs));
  const view = () => {
    const { answer } = evaluations[0] as Evaluation<QueryResult>;
    if (state.tab === "trace") return answer?.trace && <Trace root={answer.trace} />;
    if (series.length === 0) return null;
    if (state.tab === "table") return <ResultTable series={series} type={answer!.value.resultType} />;
    const drawing = { grid, exemplars, onZoom: zoom };
    if (state.displayMode === "heatmap") return <HeatmapGraph series={series} {...drawing} />;
    return (
      <Graph groups={groups} {...drawing} isStacked={state.displayMode === "stacked"} isFromZero={state.isFromZero} />
    );
  };
  const csv = () =>
    csvRows(
      groups.flatMap(({ letter, series }) =>
        letter ? series.map((one) => ({ ...one, labels: { ...one.labels, __expression__: letter } })) : series,
      ),
    );
  return (
    <>
      {view()}
      {failure && <FailureNotice failure={failure} />}
      {exemplars && <ExemplarTable exemplars={exemplars} />}
      <div class="row apart">
        <span class="muted" role="status">
          {counted(series.length, "series", "series")} in {formatElapsed(secondsOf(evaluations))}
        </span>
        {series.length > 0 && <CsvButton name="query" rows={csv} />}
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
