// The metrics explorer: all names with their help, and for one of them a graph and its labels.

import { useEffect, useRef, useState } from "preact/hooks";
import { withParameters } from "../api/request";
import { useAnswer } from "../api/use_answer";
import { useBounded } from "../parts/bounded";
import { Search, Switch } from "../parts/fields";
import { Badge, Card, Empty } from "../parts/layout";
import { Loaded } from "../parts/notice";
import { type Column, Table } from "../parts/table";
import { Expression, queryLink } from "../parts/values";
import { useParameter } from "../shell/address";
import { formatLabelName, formatSeries, type Labels, narrowed } from "../text/labels";
import { counted, formatCount } from "../text/number";
import { isFound } from "../text/search";
import { LabelNames } from "./cardinality";
import { namesOf, valuesOf } from "./query/diagnosis";
import { Outcome } from "./query/outcome";
import { NEW_PANEL } from "./query/panel_state";
import { type Metadata, metadataOf, suggestions } from "./suggestions";

const GLOBAL_SERIES_MAX = 10_000;

/** With an empty value, this label matches all series, and keeps a query out of the usage report. */
const IGNORE_USAGE = "__ignore_usage__";

export function ExplorePage() {
  const names = useAnswer<string[]>("api/v1/label/__name__/values");
  const described = useAnswer<Record<string, Metadata[]>>("api/v1/metadata");
  const metadata = described.answer?.value ?? {};
  const metric = useParameter("metric");
  return (
    <div class="explorer">
      <section class="card" aria-label="Metrics">
        <Search label="Search names and help" />
        <Loaded asked={names}>{(all) => <MetricList names={all} metadata={metadata} />}</Loaded>
      </section>
      {metric === "" ? (
        <div class="card">
          <Empty>Choose a metric to see its graph, its labels, and suggested queries.</Empty>
        </div>
      ) : (
        (described.answer || described.failure) && (
          <Metric key={metric} name={metric} metadata={metadataOf(metric, metadata)} />
        )
      )}
    </div>
  );
}

function MetricList({ names, metadata }: { names: string[]; metadata: Record<string, Metadata[]> }) {
  const [search, chosen] = [useParameter("search"), useParameter("metric")];
  const found = names.filter((name) => isFound(search, name, metadataOf(name, metadata)?.help ?? ""));
  const [shown, more] = useBounded(found, 100, "metrics");
  if (names.length === 0)
    return (
      <Empty>
        There are no metrics yet. <a href="query">Query</a> shows how to send some.
      </Empty>
    );
  return (
    <>
      <p class="muted" role="status">
        {counted(found.length, "metric")}
      </p>
      <div class="choices">
        {shown.map((name) => (
          <a key={name} href={withParameters("explore", { search, metric: name })} aria-current={name === chosen}>
            <code>{name}</code>
            <small>{metadataOf(name, metadata)?.help}</small>
          </a>
        ))}
        {more}
      </div>
    </>
  );
}

function Metric({ name, metadata }: { name: string; metadata?: Metadata }) {
  const suggested = suggestions(name, metadata?.type);
  const [title, setTitle] = useState("");
  const shown = suggested.find((one) => one.title === title) ?? suggested[0]!;
  const unrecorded = suggestions(name, metadata?.type, { [IGNORE_USAGE]: "" })[suggested.indexOf(shown)]!;
  const selector = formatSeries({ __name__: name });
  const top = useRef<HTMLDivElement>(null);
  // On a narrow screen the metric is below the list.
  useEffect(() => top.current?.firstElementChild?.firstElementChild?.scrollIntoView({ block: "nearest" }), []);
  const badges = [metadata?.type, metadata?.unit].map((text) => text && <Badge tone="info">{text}</Badge>);
  return (
    <div class="stack" ref={top}>
      <Card title={<code>{name}</code>} aside={badges}>
        <p class="text">{metadata?.help || "This metric has no help text."}</p>
        <div class="row apart">
          <Switch
            label="Query"
            value={shown.title}
            options={suggested.map((one) => [one.title, one.title])}
            onChange={setTitle}
          />
          <a href={queryLink(selector, "table")}>Show all series</a>
        </div>
        <Expression expr={shown.expr} />
        <Outcome state={{ ...NEW_PANEL, expr: unrecorded.expr, tab: "graph", isRange: true }} round={0} />
      </Card>
      <MetricLabels selector={selector} />
    </div>
  );
}

/** The cardinality API covers only this cluster, but the graph also has the series of its query sources. */
function MetricLabels({ selector }: { selector: string }) {
  const { answer, failure } = useAnswer<{ sources: unknown[] }>("api/v1/status/sources");
  if (!answer && !failure) return null;
  return answer?.value.sources.length ? <GlobalLabels selector={selector} /> : <LabelNames selector={selector} />;
}

function GlobalLabels({ selector }: { selector: string }) {
  const pathAt = (nowMs: number) =>
    withParameters("api/v1/series", {
      "match[]": narrowed(selector, IGNORE_USAGE, ""),
      start: (nowMs - NEW_PANEL.rangeMs) / 1000,
      end: nowMs / 1000,
      limit: GLOBAL_SERIES_MAX,
    });
  const asked = useAnswer<Labels[]>(pathAt(0), { pathAt });
  const link = (name: string) => (
    <a class="code" href={queryLink(`count by (${formatLabelName(name)}) (${selector})`, "table")}>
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
              Based on {counted(series.length, "series", "series")} of the last hour, from all sources.
            </p>
          </>
        )}
      </Loaded>
    </Card>
  );
}
