// The queries of this process: those that run, those that have cost the most, and the slow ones.

import { createContext } from "preact";
import { useContext, useState } from "preact/hooks";
import { useAnswer } from "../api/use_answer";
import { useChange } from "../parts/dialog";
import { CsvButton } from "../parts/export";
import { Search, Switch } from "../parts/fields";
import { Badge, Card } from "../parts/layout";
import { FailureNotice, Loaded, Notice } from "../parts/notice";
import { type Column, Table } from "../parts/table";
import { Expression, Time } from "../parts/values";
import { setParameters, useParameter } from "../shell/address";
import { formatDuration, formatElapsed } from "../text/duration";
import { formatCount } from "../text/number";
import { isFound } from "../text/search";
import { byDashboard, type Cost, type Origin, type TopQuery } from "./query_costs";

interface RunQuery extends Origin {
  start: number;
  end: number;
  step: number;
  since: number;
  seconds: number;
}

type ActiveQuery = RunQuery & { id: string };
type SlowQuery = RunQuery & { outcome: string };

interface TopQueries {
  windowSeconds: number;
  slowerThanSeconds: number | null;
  top: TopQuery[];
  slow: SlowQuery[];
}

/** The titles of the dashboards that this node serves, by UID. */
const DashboardTitles = createContext(new Map<string, string>());

function DashboardName({ uid }: { uid: string }) {
  return <span title={uid}>{useContext(DashboardTitles).get(uid) ?? uid}</span>;
}

const ORIGIN_COLUMNS: Column<Origin>[] = [
  { title: "Query", kind: "wide", cell: ({ query }) => <Expression expr={query} /> },
  {
    title: "Dashboard",
    kind: "tight",
    cell: ({ dashboard }) => (dashboard ? <DashboardName uid={dashboard} /> : "–"),
    order: ({ dashboard }) => dashboard,
  },
  { title: "Panel", kind: "tight", cell: ({ panel }) => panel || "–" },
];

const RUN_COLUMNS: Column<RunQuery>[] = [
  ...ORIGIN_COLUMNS,
  {
    title: "Range",
    kind: "tight",
    cell: ({ start, end, step }) =>
      step > 0 ? `${formatDuration((end - start) * 1000)}, step ${formatDuration(step * 1000)}` : "instant",
  },
  { title: "Started", kind: "tight", cell: ({ since }) => <Time at={since * 1000} />, order: ({ since }) => since },
  { title: "Duration", kind: "number", cell: ({ seconds }) => formatElapsed(seconds), order: ({ seconds }) => seconds },
];

function costColumn(title: string, of: (cost: Cost) => number, format: (number: number) => string): Column<Cost> {
  return { title, kind: "number", cell: (cost) => format(of(cost)), order: of };
}

const COST_COLUMNS = [
  costColumn("Runs", (cost) => cost.count, formatCount),
  costColumn("Failed", (cost) => cost.failed, formatCount),
  costColumn("Average", (cost) => cost.seconds / cost.count, formatElapsed),
  costColumn("Maximum", (cost) => cost.secondsMax, formatElapsed),
  costColumn("Total", (cost) => cost.seconds, formatElapsed),
];

export function QueriesPage() {
  const search = useParameter("search");
  const served = useAnswer<{ uid: string; title: string }[]>("api/v1/dashboards").answer?.value ?? [];
  const titles = new Map(served.map(({ uid, title }) => [uid, title]));
  const isWanted = ({ query, dashboard }: Origin) => isFound(search, query, dashboard, titles.get(dashboard) ?? "");
  const asked = useAnswer<TopQueries>("api/v1/status/top_queries", { everyMs: 5000 });
  return (
    <DashboardTitles.Provider value={titles}>
      <div class="row">
        <Search label="Search queries and dashboards" />
        <span class="muted">Each process shows only the queries that it received.</span>
      </div>
      <Active isWanted={isWanted} />
      <Loaded asked={asked}>
        {({ top, slow, windowSeconds, slowerThanSeconds }) => (
          <>
            <Top queries={top.filter(isWanted)} windowSeconds={windowSeconds} />
            <Slow queries={slow.filter(isWanted)} slowerThanSeconds={slowerThanSeconds} />
          </>
        )}
      </Loaded>
    </DashboardTitles.Provider>
  );
}

function Active({ isWanted }: { isWanted: (query: Origin) => boolean }) {
  const asked = useAnswer<ActiveQuery[]>("api/v1/status/active_queries", { everyMs: 1000 });
  const { failure, change } = useChange();
  const [isCanceled, setCanceled] = useState(false);
  const cancel = async ({ id }: ActiveQuery) =>
    setCanceled(await change(`api/v1/status/active_queries/${encodeURIComponent(id)}`, { method: "DELETE" }));
  const columns: Column<ActiveQuery>[] = [
    ...RUN_COLUMNS,
    { title: "Actions", cell: (query) => <button onClick={() => cancel(query)}>Cancel</button> },
  ];
  return (
    <Card title="Active queries">
      <Loaded asked={asked}>
        {(queries) => (
          <Table
            noun="active queries"
            columns={columns}
            rows={queries.filter(isWanted)}
            rowKey={({ id }) => id}
            empty="No query is running."
          />
        )}
      </Loaded>
      {isCanceled && <Notice tone="good" title="The query was canceled." />}
      {failure &&
        (failure.status === 404 ? (
          <Notice tone="info" title="The query had already finished." />
        ) : (
          <FailureNotice failure={failure} />
        ))}
    </Card>
  );
}

function Top({ queries, windowSeconds }: { queries: TopQuery[]; windowSeconds: number }) {
  const by = useParameter("by") === "dashboard" ? "dashboard" : "";
  const fields = ["query", "dashboard", "panel", "count", "failed", "seconds", "secondsMax"] as const;
  const aside = (
    <>
      <Switch
        label="Grouping"
        value={by}
        options={[
          ["", "By query"],
          ["dashboard", "By dashboard"],
        ]}
        onChange={(it) => setParameters({ by: it })}
      />
      <CsvButton
        name="top_queries"
        rows={() => [[...fields], ...queries.map((query) => fields.map((field) => query[field]))]}
      />
    </>
  );
  const dashboard: Column<{ dashboard: string }> = {
    title: "Dashboard",
    kind: "wide",
    cell: ({ dashboard: uid }) =>
      uid ? (
        <a href={`queries?${new URLSearchParams({ search: uid })}`}>
          <DashboardName uid={uid} />
        </a>
      ) : (
        "Not from a dashboard"
      ),
  };
  return (
    <Card title={`Top queries of the last ${formatDuration(windowSeconds * 1000)}`} aside={aside}>
      {by ? (
        <Table
          key={by}
          noun="dashboards"
          columns={[dashboard, ...COST_COLUMNS]}
          rows={byDashboard(queries)}
          portion={20}
        />
      ) : (
        <Table<TopQuery> noun="queries" columns={[...ORIGIN_COLUMNS, ...COST_COLUMNS]} rows={queries} portion={20} />
      )}
    </Card>
  );
}

function Slow({ queries, slowerThanSeconds }: { queries: SlowQuery[]; slowerThanSeconds: number | null }) {
  const columns: Column<SlowQuery>[] = [
    ...RUN_COLUMNS,
    {
      title: "Result",
      cell: ({ outcome }) => <Badge tone={outcome === "success" ? "good" : "warn"}>{outcome}</Badge>,
    },
  ];
  const limit = slowerThanSeconds ? `Slower than ${formatDuration(slowerThanSeconds * 1000)}` : "";
  return (
    <Card
      title="Slow queries"
      aside={
        <span class="muted">
          {limit} (<code>--query.log-slower-than</code>)
        </span>
      }
    >
      <Table noun="slow queries" columns={columns} rows={queries} portion={20} />
    </Card>
  );
}
