// The labels of the chosen metric, with the number of their values.

import { withParameters } from "../../api/request";
import { useAnswer } from "../../api/use_answer";
import { Card } from "../../parts/layout";
import { Loaded } from "../../parts/notice";
import { type Column, Table } from "../../parts/table";
import { formatLabelName, type Labels } from "../../text/labels";
import { counted, formatCount } from "../../text/number";
import { LabelNames } from "../cardinality";
import { namesOf, valuesOf } from "../query/diagnosis";
import { queryPageUrl } from "./chart";
import { selectorOf } from "./queries";
import { lookupParameters, type Scope } from "./scope";

const GLOBAL_SERIES_MAX = 10_000;

/** The cardinality API covers only this cluster, but the graph also has the series of its query sources. */
export function MetricLabels({ scope }: { scope: Scope }) {
  const { answer, failure } = useAnswer<{ sources: unknown[] }>("api/v1/status/sources");
  if (!answer && !failure) return null;
  const selector = selectorOf(scope.metric, scope.filters);
  if (!answer?.value.sources.length) return <LabelNames selector={selector} />;
  return <GlobalLabels selector={selector} scope={scope} />;
}

function GlobalLabels({ selector, scope }: { selector: string; scope: Scope }) {
  const pathAt = () => withParameters("api/v1/series", { ...lookupParameters(scope), limit: GLOBAL_SERIES_MAX });
  const asked = useAnswer<Labels[]>(selector, { pathAt, round: scope.round });
  const link = (name: string) => (
    <a class="code" href={queryPageUrl(`count by (${formatLabelName(name)}) (${selector})`, scope, "table")}>
      {name}
    </a>
  );
  const columns: Column<{ name: string; count: number }>[] = [
    { title: "Label", kind: "wide", cell: ({ name }) => link(name) },
    { title: "Values", kind: "number", cell: ({ count }) => formatCount(count) },
  ];
  const rows = (series: Labels[]) =>
    namesOf(series)
      .map((name) => ({ name, count: valuesOf(series, name).filter((value) => value !== "").length }))
      .sort((a, b) => b.count - a.count);
  return (
    <Card title="Labels with the most values">
      <Loaded asked={asked}>
        {(series) => (
          <>
            <Table noun="labels" columns={columns} rows={rows(series)} />
            <p class="muted">
              Based on {counted(series.length, "series", "series")} in the time range, from all sources.
            </p>
          </>
        )}
      </Loaded>
    </Card>
  );
}
