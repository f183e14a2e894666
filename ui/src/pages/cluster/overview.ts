// A cluster as `/api/v1/status/cluster` has it, and what is wrong with it.

import { formatElapsed } from "../../text/duration";
import { counted } from "../../text/number";
import { formatTime } from "../../text/time";

export interface ClusterNode {
  node: number;
  address: string;
  zone: string;
  version?: string;
  level: number;
  answers: boolean;
  drains: boolean;
  replicas: number;
  leads: number;
  clock_ahead_s?: number;
  shortage?: string;
}

export interface Replica {
  node: number;
  state: "leads" | "follows" | "lags" | "joins" | "leaves" | "silent";
  applied: number | null;
  copied_percent?: number;
}

export interface Partition {
  partition: number;
  series: number;
  made_from?: number;
  is_leader_isolated?: boolean;
  recovery?: { is_fenced?: boolean; awaits_copies?: boolean; lost_after_ms?: number; resumed_ms?: number };
  replicas: Replica[];
}

export interface Overview {
  cluster: string;
  node: number;
  level: number;
  replication_factor: number;
  nodes: ClusterNode[];
  partitions: Partition[];
  archive?: { node?: number; url?: string; failure?: string };
  scraping?: { is_enabled: boolean; gateways: { name: string; jobs: string }[] };
  rules?: { is_enabled: boolean; rulers: { name: string; units: number }[] };
  forwarding?: { storage: string; behind_ms: number; trouble?: string }[];
  lacks_meta_quorum?: boolean;
  problems?: { process: string; kind: string; message: string }[];
}

/** As in `varve cluster status`: a remote storage may be this far behind while all is well. */
const BEHIND_MS_MAX = 60_000;

/** Whether half of the voters of a partition are silent, or more. A leader may not have noticed that yet. */
export function lacksQuorum({ replicas }: Partition): boolean {
  const voters = replicas.filter(({ state }) => state !== "joins" && state !== "leaves");
  return voters.length > 0 && 2 * voters.filter(({ state }) => state === "silent").length >= voters.length;
}

/** As in `varve cluster status`: the loss of a recovery is reported for this long. */
const LOSS_NOTE_MS = 24 * 3_600_000;

/** A sentence for each partition that was recently recovered. They need no action. */
export function losses({ partitions, archive }: Pick<Overview, "partitions" | "archive">, nowMs: number): string[] {
  const time = (ms: number) => `${formatTime(ms, "utc")} UTC`;
  const copies = archive?.url ? ", unless a recovery copy had them at that time" : "";
  return partitions.flatMap(({ partition, recovery }) => {
    const resumed = recovery?.resumed_ms;
    if (resumed === undefined || nowMs - resumed >= LOSS_NOTE_MS) return [];
    const after = recovery?.lost_after_ms;
    const writes = after === undefined ? "Any of its unarchived writes" : `Writes since about ${time(after)}`;
    return [`Partition ${partition} was recovered at ${time(resumed)}. ${writes} may be lost${copies}.`];
  });
}

/** Something that lasts until an operator acts. */
export interface Problem {
  /** The cause and the remedy. */
  text: string;
  /** As in the metric `varve_problem`, if a process reports it. */
  kind?: string;
}

export function problems(overview: Overview): Problem[] {
  const texts = [nodeProblems, serviceProblems].flatMap((find) => find(overview));
  return [...processProblems(overview), ...texts.map((text) => ({ text }))];
}

/** A sentence for each problem, and for each unusual state that is temporary or that an operator requested. */
export function troubles(overview: Overview): string[] {
  const drained = overview.nodes.filter(({ drains }) => drains);
  return [
    ...problems(overview).map(({ text }) => text),
    ...(overview.lacks_meta_quorum ? ["The meta group has no quorum."] : []),
    ...drained.map(
      ({ node, replicas }) => `Node ${node} is ${replicas > 0 ? "draining" : "drained, and takes no replicas"}.`,
    ),
    ...partitionTroubles(overview),
  ];
}

/** All processes report refused writes and a lost quorum, so each of these is shown once. */
function processProblems({ problems = [] }: Overview): Problem[] {
  const distinct = new Map<string, Problem>();
  for (const { process, kind, message } of problems) {
    const key = kind === "writes_refused" || kind === "quorum_lost" ? kind : `${kind} ${message}`;
    if (!distinct.has(key)) distinct.set(key, { kind, text: `Reported by ${process}: ${message}` });
  }
  return [...distinct.values()];
}

function nodeProblems({ nodes }: Overview): string[] {
  const findings = nodes.flatMap(({ node, answers, clock_ahead_s: ahead, shortage }) => [
    !answers && `Node ${node} is unreachable. Start it, or run varve cluster remove ${node} if it will not return.`,
    ahead && `The clock of node ${node} is ${Math.abs(ahead)} s ${ahead > 0 ? "ahead" : "behind"}. Synchronize it.`,
    shortage && `Node ${node} rejects writes or new series: ${shortage}`,
  ]);
  return findings.flatMap((finding) => finding || []);
}

function partitionTroubles({ partitions, replication_factor: wanted, nodes }: Overview): string[] {
  const whole = partitions.filter(({ made_from }) => made_from === undefined);
  const has = ({ replicas }: Partition, ...states: string[]) => replicas.some(({ state }) => states.includes(state));
  const stays = ({ node, state }: Replica) => state !== "leaves" && nodes.some((known) => known.node === node);
  const isCutOff = ({ node, state }: Replica) =>
    state === "silent" && nodes.some((it) => it.node === node && it.answers);
  const findings: [Partition[], string][] = [
    [partitions.filter(({ recovery }) => recovery?.is_fenced || recovery?.awaits_copies), "Being recovered"],
    [whole.filter((it) => it.is_leader_isolated), "With a leader that has no quorum"],
    [whole.filter((it) => it.replicas.some(isCutOff)), "With a running replica that the leader cannot reach"],
    [whole.filter((it) => !has(it, "leads")), "Without a leader"],
    [whole.filter((it) => has(it, "lags")), "With a lagging replica"],
    [whole.filter((it) => has(it, "joins", "leaves")), "Being copied"],
    [whole.filter((it) => it.replicas.filter(stays).length < wanted), `With fewer than ${wanted} replicas`],
    [partitions.filter(({ made_from }) => made_from !== undefined), "Being created by a split"],
  ];
  return findings.flatMap(([found, what]) =>
    found.length > 0 ? `${what}: ${counted(found.length, "partition")}.` : [],
  );
}

function serviceProblems({ archive, scraping, rules, forwarding = [], nodes }: Overview): string[] {
  const findings = [
    archive?.node !== undefined &&
      nodes.some(({ node }) => node !== archive.node) &&
      `The archive has one copy, on node ${archive.node}. See varve archive move.`,
    archive?.failure && `The move of the archive is blocked: ${archive.failure}`,
    scraping?.is_enabled === false && "The cluster does not scrape yet. Run varve cluster enable scraping.",
    new Set(scraping?.gateways.map(({ jobs }) => jobs)).size > 1 &&
      "Gateways have different scrape jobs. Give them the same files.",
    rules?.is_enabled === false && "The cluster does not evaluate rules yet. Run varve cluster enable rules.",
    ...forwarding.map(
      ({ storage, behind_ms, trouble }) =>
        (trouble || behind_ms > BEHIND_MS_MAX) &&
        `Remote write endpoint ${storage} is ${formatElapsed(behind_ms / 1000)} behind. ${trouble ?? ""}`,
    ),
  ];
  return findings.flatMap((finding) => finding || []);
}
