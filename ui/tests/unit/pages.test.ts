// What the other pages work out by themselves.

import assert from "node:assert/strict";
import { test } from "node:test";
import type { Silence } from "../../src/pages/alerts/answers";
import { keptBy } from "../../src/pages/alerts/kept";
import { readDraft } from "../../src/pages/alerts/silence_draft";
import { lacksQuorum, losses, type Replica } from "../../src/pages/cluster/overview";
import { byDashboard } from "../../src/pages/query_costs";
import { labelChanges } from "../../src/pages/targets/label_changes";

test("a silence lasts for a duration or until an end, and an edit keeps its exact start", () => {
  const noon = Date.UTC(2026, 0, 31, 12);
  const draft = { matchers: "a=b", start: "", end: "2h", createdBy: "anna", comment: "why" };
  const read = (change: object, old?: Silence) => readDraft({ ...draft, ...change }, "utc", noon, old);
  assert.deepEqual(read({}), read({ start: "2026-01-31 12:00", end: "2026-01-31 14:00" }));
  const old = { id: "1", startsAt: "2026-01-31T11:00:00.123Z" } as Silence;
  assert.equal((read({ start: "2026-01-31 11:00:00" }, old) as Silence).startsAt, old.startsAt);
  for (const mistake of [{ matchers: "{}" }, { start: "soon" }, { end: "long" }, { end: "2026-01-30" }])
    assert.equal(typeof read(mistake), "string");
});

test("an alert is kept by an outage once its rule's keep_firing_for has passed", () => {
  const [lastEvaluation, keepFiringSince] = ["2026-01-31T12:01:00Z", "2026-01-31T12:00:00Z"];
  const causes = [0, 60, 61].map((keepFiringFor) => keptBy({ keepFiringFor, lastEvaluation }, { keepFiringSince }));
  assert.deepEqual(causes, ["outage", "outage", "keep_firing_for"]);
  assert.equal(keptBy({ lastEvaluation }, {}), undefined);
});

test("a partition needs most of its voters", () => {
  const lacks = (...states: Replica["state"][]) =>
    lacksQuorum({ partition: 0, series: 0, replicas: states.map((state, node) => ({ node, state, applied: null })) });
  assert.deepEqual(
    [lacks("leads"), lacks("leads", "lags", "silent"), lacks("leads", "silent", "joins")],
    [false, false, true],
  );
});

test("the costs of a dashboard are those of its queries", () => {
  const query = (dashboard: string, seconds: number) => ({
    query: "",
    panel: "",
    dashboard,
    count: 2,
    failed: 1,
    seconds,
    secondsMax: seconds,
  });
  assert.deepEqual(byDashboard([query("a", 4), query("b", 3), query("b", 2)]), [
    { dashboard: "b", count: 4, failed: 2, seconds: 5, secondsMax: 3 },
    { dashboard: "a", count: 2, failed: 1, seconds: 4, secondsMax: 4 },
  ]);
});

test("a relabel step shows only what it has changed", () => {
  const changes = labelChanges({ a: "1", b: "2", c: "3" }, { b: "2", c: "4", d: "5" });
  assert.deepEqual(
    changes.map(({ sign, pair }) => sign + pair),
    ['−a="1"', '−c="3"', '+c="4"', '+d="5"'],
  );
});

test("the loss of a recovery is shown for a day", () => {
  const partitions = [{ partition: 7, series: 0, replicas: [], recovery: { lost_after_ms: 0, resumed_ms: 60_000 } }];
  assert.match(losses({ partitions }, 60_000).join(), /^Partition 7 .* since about 1970-01-01 00:00:00 UTC/);
  assert.deepEqual(losses({ partitions }, 25 * 3_600_000), []);
});
