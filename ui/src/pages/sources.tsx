// The sources page: which other systems queries read, and how the last request to each endpoint ended.

import { useAnswer } from "../api/use_answer";
import { Bounded } from "../parts/bounded";
import { ParameterSwitch, Search } from "../parts/fields";
import { Badge, Card, Empty, type Fact, Facts, type Tone } from "../parts/layout";
import { Loaded } from "../parts/notice";
import { type Column, Table } from "../parts/table";
import { Chips, LabelChips, Time } from "../parts/values";
import { useParameter } from "../shell/address";
import { formatElapsed } from "../text/duration";
import { formatSeries, type Labels } from "../text/labels";
import { isFound } from "../text/search";

type Health = "up" | "degraded" | "down" | "unknown";

interface Endpoint {
  url: string;
  labels: Labels;
  health: Health;
  lastError: string;
  lastRequest: string | null;
  lastDurationSeconds: number;
  /** The rest is what the store last advertised. */
  component: string;
  labelSets: Labels[];
  minTime: string | null;
  maxTime: string | null;
}

interface Labeled {
  labels: Labels;
  replicaLabels: string[];
}

interface Source extends Labeled {
  name: string;
  type: string;
  match: string;
  until: string | null;
  optional: boolean;
  replicationFactor: number;
  health: Health;
  lastError: string;
  endpoints: Endpoint[];
}

interface SourcesStatus extends Labeled {
  sources: Source[];
}

const TONES: Record<Health, Tone> = { up: "good", degraded: "warn", down: "bad", unknown: "plain" };

const COLUMNS: Column<Endpoint>[] = [
  {
    title: "State",
    kind: "tight",
    order: ({ health }) => health,
    cell: ({ health }) => <Badge tone={TONES[health]}>{health}</Badge>,
  },
  {
    title: "Endpoint",
    kind: "wide",
    order: ({ url }) => url,
    cell: ({ url, component, labels, labelSets, lastError }) => (
      <div class="stack close">
        <span>
          <code>{url}</code> {component && <Badge tone="plain">{component}</Badge>}
        </span>
        {Object.keys(labels).length > 0 && <LabelChips labels={labels} />}
        <Bounded items={labelSets} portion={5} noun="label sets">
          {(set) => <LabelChips labels={set} />}
        </Bounded>
        {lastError && <span class="mistake text">{lastError}</span>}
      </div>
    ),
  },
  { title: "Samples from", kind: "number", cell: ({ minTime }) => (minTime ? <Time at={minTime} /> : "–") },
  {
    title: "Samples until",
    kind: "number",
    cell: ({ minTime, maxTime }) => (maxTime ? <Time at={maxTime} /> : minTime ? "now" : "–"),
  },
  { title: "Last request", kind: "number", cell: ({ lastRequest }) => <Time at={lastRequest ?? 0} isRelative /> },
  {
    title: "Duration",
    kind: "number",
    order: (it) => it.lastDurationSeconds,
    cell: (it) => (it.lastRequest ? formatElapsed(it.lastDurationSeconds) : "–"),
  },
];

export function SourcesPage() {
  const asked = useAnswer<SourcesStatus>("api/v1/status/sources", { everyMs: 5000 });
  return (
    <>
      <div class="row">
        <Search label="Search sources, URLs and labels" />
        <ParameterSwitch
          name="state"
          label="State"
          options={[
            ["", "All"],
            ["failing", "Failing"],
          ]}
        />
      </div>
      <Loaded asked={asked}>
        {(status) => (
          <>
            <Card title="This cluster">
              <Facts facts={labelFacts(status)} />
            </Card>
            <SourceList sources={status.sources} />
          </>
        )}
      </Loaded>
    </>
  );
}

function SourceList({ sources }: { sources: Source[] }) {
  const [search, state] = [useParameter("search"), useParameter("state")];
  if (sources.length === 0) {
    return (
      <Empty>Queries read only this cluster. To add other systems, set query.sources in the configuration file.</Empty>
    );
  }
  const found = sources
    .filter(({ health }) => state !== "failing" || health === "down" || health === "degraded")
    .filter((it) =>
      isFound(
        search,
        it.name,
        it.type,
        formatSeries(it.labels),
        ...it.endpoints.flatMap(({ url, component, labelSets }) => [
          url,
          component,
          ...labelSets.map((set) => formatSeries(set)),
        ]),
      ),
    );
  if (found.length === 0) return <Empty>No source matches.</Empty>;
  return (
    <>
      <Bounded items={found} portion={20} noun="sources">
        {(source) => <SourceCard key={source.name} source={source} />}
      </Bounded>
      <p class="muted">States come from the probes and queries of this process.</p>
    </>
  );
}

function SourceCard({ source }: { source: Source }) {
  const { name, type, match, until, optional, replicationFactor, health, lastError, endpoints } = source;
  const facts = labelFacts(source);
  if (match) facts.push(["Match", <code>{match}</code>]);
  if (until) facts.push(["Until", <Time at={until} />]);
  if (replicationFactor > 1) facts.push(["Replication factor", replicationFactor]);
  const badges = (
    <>
      <Badge tone="plain">{type}</Badge>
      {optional && <Badge tone="info">optional</Badge>}
      <Badge tone={TONES[health]}>{health}</Badge>
    </>
  );
  return (
    <Card title={name} aside={badges}>
      <Facts facts={facts} />
      {lastError && !endpoints.some((it) => it.lastError === lastError) && <p class="mistake text">{lastError}</p>}
      <Table noun="endpoints" columns={COLUMNS} rows={endpoints} portion={20} />
    </Card>
  );
}

function labelFacts({ labels, replicaLabels }: Labeled): Fact[] {
  return [
    ["Labels", Object.keys(labels).length > 0 ? <LabelChips labels={labels} /> : "none"],
    ["Replica labels", replicaLabels.length > 0 ? <Chips texts={replicaLabels} /> : "none"],
  ];
}
