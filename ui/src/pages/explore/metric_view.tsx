// The chosen metric: its graph, its breakdown and its labels.

import { useEffect, useRef } from "preact/hooks";
import { request } from "../../api/request";
import { useAnswer } from "../../api/use_answer";
import { Switch } from "../../parts/fields";
import { Badge, Card } from "../../parts/layout";
import { Loading } from "../../parts/notice";
import { formatDuration } from "../../text/duration";
import { type QueryResult, seriesOf } from "../query/result";
import { Breakdown } from "./breakdown";
import { Chart, queryPageUrl } from "./chart";
import { MetricLabels } from "./labels";
import { describeMetric, type Metadata } from "./metric";
import { MetricName } from "./metric_list";
import { graphQuery, selectorOf, unrecorded, viewsOf } from "./queries";
import { changeState, type Scope } from "./scope";

/** Requests one series of the metric, because metadata is often missing. Only an ended metric needs the whole range. */
function useExample({ metric, grid, round }: Scope) {
  const selector = selectorOf(metric, unrecorded([]));
  const load = async (_: number, signal: AbortSignal) => {
    const ask = (query: string) => {
      const body = new URLSearchParams({ query, time: String(grid.endMs / 1000), limit: "1" });
      return request<QueryResult>("api/v1/query", { method: "POST", body, signal });
    };
    const latest = await ask(selector);
    if (latest.value.result.length > 0) return latest;
    return ask(`last_over_time(${selector}[${formatDuration(grid.endMs - grid.startMs)}])`);
  };
  return useAnswer(selector, { load, round });
}

export function MetricView({ scope, metadata }: { scope: Scope; metadata?: Metadata }) {
  const { answer, failure } = useExample(scope);
  const top = useRef<HTMLDivElement>(null);
  // The heading can be out of view: below the list on a narrow screen, or above the value that was clicked.
  useEffect(
    () => top.current?.querySelector("h2")?.scrollIntoView({ block: "nearest" }),
    [JSON.stringify(scope.filters)],
  );
  // If the request fails, for example because of a limit, the name and the metadata have to suffice.
  const metric = (answer || failure) && describeMetric(scope.metric, metadata, answer && seriesOf(answer.value)[0]);
  const views = metric ? viewsOf(metric) : [];
  const view = views.find(({ id }) => id === scope.view) ?? views[0];
  const badges = [metric?.kind, metadata?.unit].map((text) => text && <Badge tone="info">{text}</Badge>);
  const expr = view && graphQuery(view, scope.filters, scope.grid);
  return (
    <div class="stack" ref={top}>
      <Card title={<MetricName name={scope.metric} />} aside={badges}>
        {metadata?.help && <p class="text">{metadata.help}</p>}
        {view && expr ? (
          <>
            {views.length > 1 && (
              <div class="row">
                <Switch
                  label="View"
                  value={view.id}
                  options={views.map(({ id, title }) => [id, title])}
                  onChange={(id) => changeState({ view: id })}
                />
              </div>
            )}
            <Chart view={view} scope={scope} name={scope.metric} isOverview />
            <div class="row">
              <code class="explored-query">{expr}</code>
              <a href={queryPageUrl(selectorOf(scope.metric, scope.filters), scope, "table")}>Show all series</a>
              <a href={queryPageUrl(expr, scope)}>Open in Query</a>
            </div>
          </>
        ) : (
          <Loading />
        )}
      </Card>
      {view && <Breakdown metric={metric!} view={view} scope={scope} />}
      {view && scope.by === "" && <MetricLabels scope={scope} />}
    </div>
  );
}
