// The breakdown of a metric by one label: a graph for each value, the largest first.

import { withParameters } from "../../api/request";
import { useAnswer } from "../../api/use_answer";
import { Switch } from "../../parts/fields";
import { Card, Empty } from "../../parts/layout";
import { Loaded, Notice } from "../../parts/notice";
import { type QueryResult, seriesOf } from "../query/result";
import { Chart, formatAmount, queryPageUrl } from "./chart";
import type { Metric } from "./metric";
import { breakdownLabels, graphQuery, rankingQuery, unrecorded, VALUES_MAX, type View } from "./queries";
import { type RankedValue, rankValues } from "./ranking";
import { changeState, type Scope, useLookup } from "./scope";
import { exploreUrl, withValue } from "./state";

interface ViewProps {
  view: View;
  scope: Scope;
}

export function Breakdown({ metric, view, scope }: ViewProps & { metric: Metric }) {
  const { by, filters } = scope;
  const labels = useLookup("labels", scope);
  const hasOneValue = (name: string) => filters.some((it) => it.name === name && it.isEqual && !it.isRegex);
  const choices = (all: string[]) => {
    const names = breakdownLabels(metric, all).filter((name) => !hasOneValue(name));
    if (by !== "" && !names.includes(by)) names.push(by);
    if (names.length === 0) return <p class="muted">There are no labels to break this graph down by.</p>;
    return (
      <div class="row">
        <Switch
          label="Label"
          value={by}
          options={[["", "None"], ...names.map((name) => [name, name] as const)]}
          onChange={(name) => changeState({ by: name })}
        />
      </div>
    );
  };
  return (
    <Card title="Break down by label">
      <Loaded asked={labels}>{choices}</Loaded>
      {by !== "" && <RankedCharts view={view} scope={scope} />}
    </Card>
  );
}

function RankedCharts({ view, scope }: ViewProps) {
  const { by, grid, round } = scope;
  const query = rankingQuery(view, unrecorded(scope.filters), by, grid);
  const pathAt = () => withParameters("api/v1/query", { query, time: grid.endMs / 1000 });
  // The subject omits the time range, so that a zoom keeps the graphs in place until the new order is known.
  const subject = JSON.stringify([view.id, scope.filters, by]);
  const asked = useAnswer<QueryResult>(subject, { pathAt, asForm: true, round });
  const show = (result: QueryResult) => {
    const ranked = rankValues(seriesOf(result), by);
    if (ranked.length === 0) return <Empty>No data in this time range.</Empty>;
    return (
      <>
        <p class="muted">Sorted by the {view.rankedBy} in the time range. Click a value to filter by it.</p>
        {ranked.length > VALUES_MAX && (
          <Notice tone="info" title={`Only the ${VALUES_MAX} largest values are shown.`}>
            Add a filter to see others.
          </Notice>
        )}
        <div class="breakdown" aria-busy={asked.isLoading}>
          {ranked.slice(0, VALUES_MAX).map((it) => (
            <ValueChart key={it.value} {...it} view={view} scope={scope} />
          ))}
        </div>
      </>
    );
  };
  return <Loaded asked={{ ...asked, answer: asked.answer && { ...asked.answer, infos: [] } }}>{show}</Loaded>;
}

function ValueChart({ value, amount, view, scope }: ViewProps & RankedValue) {
  const narrowed = { ...scope, filters: withValue(scope.filters, scope.by, value), by: "" };
  const name = value === "" ? `Without ${scope.by}` : value;
  return (
    <div class="stack close">
      <div class="chart-head">
        <h3>
          <a href={exploreUrl(narrowed)} title={name}>
            {value === "" ? <em>{name}</em> : name}
          </a>
        </h3>
        <strong>{formatAmount(amount, view.unit)}</strong>
        <a
          href={queryPageUrl(graphQuery(view, narrowed.filters, scope.grid), scope)}
          aria-label={`Open ${name} in Query`}
        >
          Query
        </a>
      </div>
      <Chart view={view} scope={narrowed} name={name} />
    </div>
  );
}
