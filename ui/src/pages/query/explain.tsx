// The plan of a query: its rewrites, the series that it reads, and the nodes and archive tiers that they come from.

import { Bounded } from "../../parts/bounded";
import { Badge } from "../../parts/layout";
import { Notice } from "../../parts/notice";
import { type Column, Table } from "../../parts/table";
import { Time } from "../../parts/values";
import { formatElapsed } from "../../text/duration";
import { counted, formatBytes, formatCount } from "../../text/number";

interface NodeCall {
  node: number;
  partitions: number[];
  seconds: number;
  error: string | null;
}

interface RoutingRound {
  round: number;
  plan: string | null;
  calls: NodeCall[];
}

interface CallRow extends NodeCall {
  fragment: string;
  round: number;
}

interface Fragment {
  fragment: string;
  series: number[];
  rounds?: RoutingRound[];
}

interface ArchivePart {
  selector: string;
  resolution: string;
  start: number;
  end: number;
}

interface Stage {
  name: string;
  plan: string;
  steps: number;
  series: number;
  memoryBytes: number;
  fragments: Fragment[];
  archive?: ArchivePart[];
}

export interface Explanation {
  program: string;
  stages: Stage[];
}

const FRAGMENT_COLUMNS: Column<Fragment>[] = [
  { title: "Computed in the partitions", kind: "wide", cell: ({ fragment }) => <code>{fragment}</code> },
  { title: "Series returned", kind: "number", cell: ({ series }) => formatCount(series.reduce((a, b) => a + b, 0)) },
  {
    title: "Most from one partition or the archive",
    kind: "number",
    cell: ({ series }) => formatCount(Math.max(0, ...series)),
  },
];

const CALL_COLUMNS: Column<CallRow>[] = [
  { title: "Sent to nodes", kind: "wide", cell: ({ fragment }) => <code>{fragment}</code> },
  { title: "Round", kind: "number", cell: ({ round }) => round },
  { title: "Node", kind: "number", cell: ({ node }) => node, order: ({ node }) => node },
  { title: "Partitions", cell: ({ partitions }) => partitions.join(", ") },
  {
    title: "First response",
    kind: "number",
    cell: ({ seconds }) => formatElapsed(seconds),
    order: ({ seconds }) => seconds,
  },
  { title: "Result", kind: "tight", cell: ({ error }) => <Badge tone={error ? "bad" : "good"}>{error ?? "ok"}</Badge> },
];

const ARCHIVE_COLUMNS: Column<ArchivePart>[] = [
  { title: "Read from the archive", kind: "wide", cell: ({ selector }) => <code>{selector}</code> },
  { title: "Tier", cell: ({ resolution }) => <Badge tone="info">{resolution}</Badge> },
  { title: "From", kind: "tight", cell: ({ start }) => <Time at={start * 1000} /> },
  { title: "To", kind: "tight", cell: ({ end }) => <Time at={end * 1000} /> },
];

export function Explain({ explanation: { program, stages } }: { explanation: Explanation }) {
  const rewrites = [...program.matchAll(/^rewrite: (.*)$/gm)].map(([, text]) => text);
  return (
    <>
      {rewrites.map((text) => (
        <Notice tone="info" title="The planner rewrote the query:">
          {text}
        </Notice>
      ))}
      <Bounded items={stages} portion={20} noun="stages">
        {(stage) => <StageView {...stage} />}
      </Bounded>
      <details>
        <summary>Internal execution plan</summary>
        <pre>{[program, ...stages.flatMap(plansOf)].join("\n\n")}</pre>
      </details>
    </>
  );
}

/** The DataFusion plan of a stage, followed by the nested plans of its routing rounds. */
function plansOf({ name, plan, fragments }: Stage): string[] {
  const nested = fragments.flatMap(({ rounds = [] }, i) =>
    rounds.flatMap(({ round, plan }) => (plan ? `${name}, fragment #${i}, round ${round}:\n${plan}` : [])),
  );
  return [`${name}:\n${plan}`, ...nested];
}

function callsOf({ fragment, rounds = [] }: Fragment): CallRow[] {
  return rounds.flatMap(({ round, calls }) => calls.map((call) => ({ ...call, fragment, round })));
}

function StageView({ name, steps, series, memoryBytes, fragments, archive }: Stage) {
  const calls = fragments.flatMap(callsOf);
  return (
    <>
      <div class="row">
        <h3>{name === "result" ? "Plan" : `Plan of intermediate result ${name}`}</h3>
        <Badge tone="plain">up to {counted(series, "series", "series")}</Badge>
        <Badge tone="plain">{counted(steps, "step")}</Badge>
        {memoryBytes > 0 && <Badge tone="plain">about {formatBytes(memoryBytes)} of memory without churn</Badge>}
      </div>
      <Table noun="fragments" columns={FRAGMENT_COLUMNS} rows={fragments} empty="No samples are read." />
      {calls.length > 0 && <Table noun="calls to nodes" columns={CALL_COLUMNS} rows={calls} />}
      {archive && <Table noun="parts of the archive" columns={ARCHIVE_COLUMNS} rows={archive} />}
    </>
  );
}
