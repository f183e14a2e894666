// The cluster page: nodes, the replicas of each partition, running tasks, and the actions drain, resume and transfer.

import { useState } from "preact/hooks";
import { useAnswer } from "../../api/use_answer";
import { Confirmation, type Question } from "../../parts/dialog";
import { Badge, Card, Facts, type Tone } from "../../parts/layout";
import { Loaded, Notice } from "../../parts/notice";
import { type Column, Table } from "../../parts/table";
import { Tasks } from "../../parts/tasks";
import { Chips } from "../../parts/values";
import { formatElapsed } from "../../text/duration";
import { counted, formatCount } from "../../text/number";
import {
  type ClusterNode,
  lacksQuorum,
  losses,
  type Overview,
  type Partition,
  type Replica,
  troubles,
} from "./overview";
import { Vitals } from "./vitals";

const REPLICA_STATES: Record<Replica["state"], [Tone, string]> = {
  leads: ["good", "leader"],
  follows: ["plain", "follower"],
  lags: ["warn", "lagging"],
  joins: ["info", "joining"],
  leaves: ["info", "leaving"],
  silent: ["bad", "down"],
};

interface PartProps {
  overview: Overview;
  ask: (question: Question) => void;
}

export function ClusterPage() {
  const asked = useAnswer<Overview>("api/v1/status/cluster", { everyMs: 2000 });
  const [question, setQuestion] = useState<Question>();
  const show = (overview: Overview) => (
    <>
      {!asked.failure && <Verdict overview={overview} />}
      <Losses overview={overview} />
      <Facts
        tiles
        facts={[
          ["Nodes up", `${overview.nodes.filter(({ answers }) => answers).length} of ${overview.nodes.length}`],
          ["Partitions", formatCount(overview.partitions.length)],
          ["Replication factor", overview.replication_factor],
          ["Series", formatCount(overview.partitions.reduce((sum, { series }) => sum + series, 0))],
        ]}
      />
      <Vitals />
      <Nodes overview={overview} ask={setQuestion} />
      <Partitions overview={overview} ask={setQuestion} />
      <div class="columns">
        <Card title="Tasks">
          <Tasks />
        </Card>
        <Services overview={overview} />
      </div>
    </>
  );
  return (
    <>
      <Loaded asked={asked}>{show}</Loaded>
      {question && <Confirmation question={question} onClose={() => setQuestion(undefined)} />}
    </>
  );
}

function Verdict({ overview }: { overview: Overview }) {
  const found = troubles(overview);
  const lost = overview.partitions.filter(lacksQuorum).length;
  if (found.length === 0 && lost === 0) return <Notice tone="good" title="The cluster is healthy." />;
  return (
    <Notice
      tone={lost > 0 ? "bad" : "warn"}
      title={lost > 0 ? `There is no quorum for ${counted(lost, "partition")}.` : "The cluster needs attention."}
    >
      {lost > 0 && "Writes and queries fail until a majority of the replicas is available."}
      <ul>
        {found.map((text) => (
          <li>{text}</li>
        ))}
      </ul>
    </Notice>
  );
}

function Losses({ overview }: { overview: Overview }) {
  const found = losses(overview, Date.now());
  if (found.length === 0) return null;
  return (
    <Notice tone="info" title="Samples may have been lost with removed nodes.">
      <ul>
        {found.map((text) => (
          <li>{text}</li>
        ))}
      </ul>
    </Notice>
  );
}

function nodeAction({ node, drains, replicas }: ClusterNode): Question {
  return {
    title: `${drains ? "Resume" : "Drain"} node ${node}?`,
    consequence: drains
      ? "The node takes replicas again, and the cluster copies its share to it."
      : `The cluster copies its ${counted(replicas, "replica")} to other nodes. Writes and queries continue.`,
    verb: drains ? "Resume" : "Drain",
    method: "POST",
    path: `api/v1/cluster/${drains ? "resume" : "drain"}?node=${node}`,
  };
}

function Nodes({ overview, ask }: PartProps) {
  const state = ({ answers, drains }: ClusterNode) =>
    !answers ? (
      <Badge tone="bad">down</Badge>
    ) : drains ? (
      <Badge tone="warn">draining</Badge>
    ) : (
      <Badge tone="good">up</Badge>
    );
  const action = (node: ClusterNode) => {
    const question = nodeAction(node);
    return (
      <button aria-label={`${question.verb} node ${node.node}`} onClick={() => ask(question)}>
        {question.verb}
      </button>
    );
  };
  const columns: Column<ClusterNode>[] = [
    {
      title: "Node",
      kind: "tight",
      cell: ({ node }) => (
        <>
          <strong>{node}</strong> {node === overview.node && <span class="muted">this node</span>}
        </>
      ),
    },
    { title: "State", cell: state },
    { title: "Actions", cell: action },
    { title: "Address", kind: "tight", cell: ({ address }) => <code>{address || "–"}</code> },
    { title: "Zone", cell: ({ zone }) => zone || "–" },
    { title: "Version", kind: "tight", cell: ({ version }) => version ?? "–" },
    { title: "Feature level", kind: "number", cell: ({ answers, level }) => (answers ? level : "–") },
    { title: "Replicas", kind: "number", cell: ({ replicas }) => replicas },
    { title: "Leaders", kind: "number", cell: ({ leads }) => leads },
  ];
  return (
    <Card title="Nodes">
      <Table noun="nodes" columns={columns} rows={overview.nodes} rowKey={({ node }) => node} />
    </Card>
  );
}

function transfer(partition: number, node: number): Question {
  return {
    title: `Make node ${node} the leader of partition ${partition}?`,
    consequence: "Writes to the partition wait for a moment while its leader changes. No sample is lost.",
    verb: "Transfer",
    method: "POST",
    path: `api/v1/cluster/transfer-leader?partition=${partition}&to=${node}`,
  };
}

function Partitions({ overview, ask }: PartProps) {
  const replica = (partition: number, { node, state, applied, copied_percent: copied }: Replica) => (
    <span class="replica" title={applied === null ? undefined : `Applied index: ${formatCount(applied)}`}>
      <Badge tone={REPLICA_STATES[state][0]}>
        {REPLICA_STATES[state][1]}
        {copied !== undefined && ` ${copied}%`}
      </Badge>
      {state === "follows" && (
        <button
          class="quiet"
          aria-label={`Transfer partition ${partition} to node ${node}`}
          onClick={() => ask(transfer(partition, node))}
        >
          Transfer
        </button>
      )}
    </span>
  );
  const columns: Column<Partition>[] = [
    { title: "Partition", cell: ({ partition }) => <strong>{partition}</strong>, order: ({ partition }) => partition },
    { title: "Series", kind: "number", cell: ({ series }) => formatCount(series), order: ({ series }) => series },
    ...overview.nodes.map(({ node }): Column<Partition> => ({
      title: `Node ${node}`,
      kind: "tight",
      cell: ({ partition, replicas }) => replicas.filter((it) => it.node === node).map((it) => replica(partition, it)),
    })),
  ];
  return (
    <Card title="Partitions" aside={<span class="muted">Transfer makes a replica the leader.</span>}>
      <Table noun="partitions" columns={columns} rows={overview.partitions} rowKey={({ partition }) => partition} />
    </Card>
  );
}

function Services({ overview: { cluster, level, scraping, rules, forwarding } }: { overview: Overview }) {
  const list = (texts: string[] = []) => (texts.length > 0 ? <Chips texts={texts} /> : "none");
  return (
    <Card title="Cluster details">
      <Facts
        facts={[
          ["ID", <code>{cluster}</code>],
          ["Feature level confirmed by all nodes", level],
          ["Scraping gateways", list(scraping?.gateways.map(({ name }) => name))],
          ["Rulers", list(rules?.rulers.map(({ name, units }) => `${name}: ${counted(units, "unit")}`))],
          [
            "Remote write endpoints",
            list(forwarding?.map((it) => `${it.storage}: ${formatElapsed(it.behind_ms / 1000)} behind`)),
          ],
        ]}
      />
    </Card>
  );
}
