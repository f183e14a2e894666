// How the samples of `ALERTS` become the periods of a timeline.

import assert from "node:assert/strict";
import { test } from "node:test";
import { lanesOf } from "../../src/pages/alerts/periods";
import type { Series } from "../../src/pages/query/result";

function series(alertname: string, alertstate: string, ...seconds: number[]): Series {
  return { labels: { alertname, alertstate }, samples: seconds.map((at) => [at, "1"]) };
}

test("consecutive steps form a period, and nothing is shown after the end", () => {
  const all = [series("A", "firing", 20, 30, 50, 60), series("A", "pending", 10), series("Later", "firing", 60)];
  const periods = lanesOf(all, 10_000, 45_000).map((lane) =>
    lane.periods.map((it) => [it.state, it.startMs, it.endMs]),
  );
  assert.deepEqual(periods, [
    [
      ["pending", 0, 10_000],
      ["firing", 10_000, 30_000],
      ["firing", 40_000, 45_000],
    ],
  ]);
});
