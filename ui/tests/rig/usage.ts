// Compares `varve usage` with what a node answers to the queries of the shipped dashboards.

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";
import { BINARY, type Varve } from "./varve";

const DASHBOARDS = "../deploy/grafana/dashboards";

function dashboardQueries(): string[] {
  const files = readdirSync(DASHBOARDS, { recursive: true, encoding: "utf8" }).filter((it) => it.endsWith(".json"));
  assert.equal(files.length, 12);
  const panels = files.flatMap((file) => JSON.parse(readFileSync(join(DASHBOARDS, file), "utf8")).panels);
  const targets: { expr: string }[] = panels.flatMap((panel) => panel.targets ?? []);
  return targets.map(({ expr }) => expr.replaceAll("$__rate_interval", "1m").replace(/\$[a-z]+/g, ".*"));
}

export async function assertDashboardUsage(demo: Varve): Promise<void> {
  // The series of the demo's application do not change during the test.
  const selector = '{__name__=~"project_ai_.+"}';
  const usage = async (...flags: string[]) => {
    const args = ["usage", `--url=http://${demo.address}`, `--selector=${selector}`, "--output=json", ...flags];
    return JSON.parse((await promisify(execFile)(BINARY, args, { env: {} })).stdout);
  };
  const query = (query: string) => demo.ask("api/v1/query", { method: "POST", body: new URLSearchParams({ query }) });
  const rows = (report: any) => report.metrics.map((it: any) => [it.metric, it.used, it.unusedLabels, it.seriesNeeded]);

  const predicted = await usage();
  assert.doesNotMatch(predicted.warnings.join(), /dashboard/);
  assert.deepEqual(rows(await usage(`--dashboards=${DASHBOARDS}`)), rows(predicted));
  for (const text of dashboardQueries()) await query(text);
  assert.deepEqual(rows(await usage()), rows(predicted));

  const reducible = predicted.metrics.filter((it: any) => it.used && it.seriesNeeded < it.series);
  assert(reducible.length > 0);
  for (const { metric, unusedLabels, seriesNeeded } of reducible) {
    const { result } = await query(`count(sum without (${unusedLabels}) (last_over_time(${metric}[20m])))`);
    assert.equal(Number(result[0].value[1]), seriesNeeded, metric);
  }
}
