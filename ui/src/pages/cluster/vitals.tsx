// Ingestion rate, memory, disk and latency from the cluster's own metrics. Each figure links to its dashboard.

import { withParameters } from "../../api/request";
import { useAnswer } from "../../api/use_answer";
import { formatElapsed } from "../../text/duration";
import { formatBytes, formatValue } from "../../text/number";
import { type QueryResult, seriesOf } from "../query/result";

const EVERY_MS = 5000;

/** `irate` is right from the second scrape on, while `rate` would take its whole window to get there. */
const INGESTION = "sum(irate(varve_gateway_samples_total[5m]))";

const p99 = (histogram: string) => `histogram_quantile(0.99, sum by (le) (rate(${histogram}_bucket[5m])))`;

const VITALS: [title: string, uid: string, expr: string, format: (value: number) => string][] = [
  ["Samples per second", "perf-writes", INGESTION, (rate) => formatValue(rate, 3)],
  ["Memory", "cluster-overview", 'sum(process_resident_memory_bytes{job="varve"})', formatBytes],
  ["Free disk space", "cluster-storage-tiers", "min(varve_ingester_disk_free_bytes)", formatBytes],
  ["Write latency (p99)", "perf-writes", p99("varve_gateway_append_duration_seconds"), formatElapsed],
  ["Query latency (p99)", "perf-queries", p99("varve_querier_query_duration_seconds"), formatElapsed],
];

const QUERY = VITALS.map(([, , expr], i) => `label_replace(${expr}, "figure", "${i}", "", "")`).join(" or ");

/** Shows nothing to a login that may not query. */
export function Vitals() {
  const { answer, failure } = useAnswer<QueryResult>(withParameters("api/v1/query", { query: QUERY }), {
    everyMs: EVERY_MS,
  });
  if (!answer || failure) return null;
  const series = seriesOf(answer.value);
  if (series.length === 0) {
    return (
      <p class="muted">
        The <a href="dashboards">dashboards</a> show ingestion rate, memory, disk and latency once{" "}
        <a href="docs/operations/web.md#empty-panels" target="_blank">
          a job named varve scrapes the nodes
        </a>
        .
      </p>
    );
  }
  return (
    <div class="tiles vitals" role="group" aria-label="Varve's own metrics">
      {VITALS.map(([title, uid, , format], i) => {
        const value = Number(series.find(({ labels }) => labels.figure === String(i))?.samples[0]?.[1]);
        return (
          <a class="card" href={withParameters("dashboards", { uid, from: "now-15m" })}>
            {title} <strong>{Number.isFinite(value) ? format(value) : "–"}</strong>
          </a>
        );
      })}
    </div>
  );
}
