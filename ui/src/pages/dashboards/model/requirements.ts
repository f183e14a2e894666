// Explains an empty panel: which of its metrics is missing, and which exporter or job provides that metric.

import { quote } from "../../../text/labels";
import { type QueryResult, seriesOf } from "../../query/result";
import { STRING_OR_COMMENT } from "./interpolation";
import type { Plan } from "./queries";
import { type Ask, rangeParameters } from "./variables";

export interface Absence {
  /** A selector without samples in the range. */
  missing?: string;
  /** The provider of that selector, if none of its samples arrive. */
  need?: string;
  /** The last minutes of the range, if a query has a result there although it has none at any step. */
  recentRange?: { from: string; to: string };
  /** The step, if the metrics have samples and a short series could lie between two steps. */
  longStepMs?: number;
}

interface Selector {
  metric: string;
  job?: string;
}

/** By default, a step sees the samples of this period before it. */
const LOOKBACK_MS = 300_000;

export const SELF_SCRAPE = 'a job "varve" that scrapes the nodes';

/** Each provider has a metric that it always exports. If that exists, only an optional metric is missing. */
const PROVIDERS: [metrics: RegExp, name: string, always: string][] = [
  [/^varve_/, SELF_SCRAPE, "varve_http_requests_total"],
  [/^node_/, "node_exporter", "node_cpu_seconds_total"],
  [/^windows_/, "windows_exporter", "windows_cpu_time_total"],
  [/^kube_/, "kube-state-metrics", "kube_pod_info"],
  [/^(container|machine)_/, "cAdvisor", "container_cpu_usage_seconds_total"],
  [/^kubelet_/, "a job that scrapes the kubelets", "kubelet_running_pods"],
  [/^probe_/, "blackbox_exporter", "probe_success"],
  [/^project_ai_/, "a job that scrapes the application", "project_ai_requests_total"],
];

/** The metric that shows whether a bundled dashboard has data, by the start of its UID. The first match counts. */
const BUNDLED_NEEDS = Object.entries({
  "cluster-": "varve_http_requests_total",
  "perf-": "varve_http_requests_total",
  "sys-kubernetes": "kube_pod_info",
  "sys-": "node_cpu_seconds_total",
  "app-": "project_ai_requests_total",
  "biz-": "project_ai_requests_total",
});

export const BUNDLED_METRICS = [...new Set(BUNDLED_NEEDS.map(([, metric]) => metric))];

export function hasBundledData(uid: string, existingMetrics: string[]): boolean {
  const [, metric] = BUNDLED_NEEDS.find(([start]) => uid.startsWith(start)) ?? [];
  return !metric || existingMetrics.includes(metric);
}

const KEYWORDS = /^(and|or|unless|bool|offset|atan2|group_left|group_right|anchored|smoothed|inf|nan)$/i;

/** The named metrics of an expression. This only feeds a hint, which does not justify loading a parser. */
export function selectorsOf(expr: string): Selector[] {
  const bare = expr
    .replace(STRING_OR_COMMENT, (it) => (/^["'][\w./-]+["']$/.test(it) ? `"${it.slice(1, -1)}"` : ""))
    .replace(/\b(by|without|on|ignoring|group_left|group_right)\s*\([^)]*\)|\[[^\]]*\]/gi, " ");
  const tokens = bare.matchAll(/"[^"]*"|\{[^}]*\}|\d[\w.]*|([a-z_:][\w:]*)\s*(\(|\{[^}]*\})?/gi);
  return [...tokens].flatMap(([, metric, rest = ""]) =>
    !metric || rest === "(" || KEYWORDS.test(metric) ? [] : { metric, job: /\bjob\s*=\s*"(.*?)"/.exec(rest)?.[1] },
  );
}

function formatSelector({ metric, job }: Selector): string {
  return job ? `${metric}{job=${quote(job)}}` : metric;
}

/** All metrics have samples in the range, so the steps may have missed them. */
async function explainSteps({ queries, range: { toMs, nowMs } }: Plan, ask: Ask): Promise<Absence> {
  const stepped = queries.filter(({ isInstant }) => !isInstant);
  const isLive = toMs >= nowMs;
  for (const { expr: query } of stepped.filter(({ grid }) => grid.endMs !== Math.min(toMs, nowMs))) {
    const result = await ask<QueryResult>("query", isLive ? { query } : { query, time: toMs / 1000 });
    if (seriesOf(result).length === 0) continue;
    const past = { from: String(toMs - LOOKBACK_MS), to: String(toMs) };
    return { recentRange: isLive ? { from: "now-5m", to: "now" } : past };
  }
  const longStepMs = Math.max(...stepped.map(({ grid }) => grid.stepMs));
  return longStepMs > LOOKBACK_MS ? { longStepMs } : {};
}

export async function explainAbsence(plan: Plan, ask: Ask): Promise<Absence> {
  const { queries, range } = plan;
  const existing = (selectors: Selector[]) =>
    ask<string[]>("label/__name__/values", {
      ...rangeParameters(range),
      "match[]": [...new Set(selectors.map(formatSelector))],
    });
  const selectors = queries.flatMap(({ expr }) => selectorsOf(expr));
  if (selectors.length === 0) return {};
  const names = await existing(selectors);
  const selector = selectors.find(({ metric }) => !names.includes(metric));
  // A filter is the more likely reason, and the lookups here do not apply it.
  if (!selector) return plan.filter ? {} : explainSteps(plan, ask);

  const { metric, job } = selector;
  const missing = formatSelector(selector);
  if (metric.includes(":")) return { missing, need: "its recording rules" };
  const [, provider, always = "up"] = PROVIDERS.find(([metrics]) => metrics.test(metric)) ?? [];
  if ((!provider && !job) || (await existing([{ metric: always, job }])).length > 0) return { missing };
  if (!job) return { missing, need: provider };
  const named = provider && !provider.startsWith("a job") ? `${provider} in a job "${job}"` : `a job "${job}"`;
  return { missing, need: job === "varve" ? SELF_SCRAPE : named };
}
