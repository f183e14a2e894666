// Explore on metrics without metadata: each kind of metric, awkward names, missing labels, and long lists of values.

import assert from "node:assert/strict";
import { before } from "node:test";
import { activate, assertAccessible, button, formsTo, haveTexts, shows, visit } from "../rig/browser";
import { remoteWrite, type SentSeries } from "../rig/remote_write";
import { Varve } from "../rig/varve";

const ODD = '<b>"a\\b"</b>, {c}';
const ROOM = "room/no.";

let node: Varve;

/** One sample a minute, for the last 20 minutes. */
function minutely(labels: Record<string, string>, valueAt: (minute: number) => SentSeries["value"]): SentSeries[] {
  const nowMs = Date.now();
  return Array.from({ length: 21 }, (_, i) => ({ labels, value: valueAt(i), atMs: nowMs - (20 - i) * 60_000 }));
}

before(async () => {
  node = await Varve.run([]);
  await remoteWrite(node, [
    ...minutely({ __name__: "sent.bytes_total", [ROOM]: ODD }, (i) => i * 60 * 2100),
    ...minutely({ __name__: "sent.bytes_total", [ROOM]: "hall" }, (i) => i * 60 * 10.5),
    ...minutely({ __name__: "sent.bytes_total" }, (i) => i * 60 * 150),
    ...minutely({ __name__: "wait_seconds", queue: "slow" }, (i) => ({ buckets: [0, 0, i + 1], sum: 2.5 * (i + 1) })),
    ...minutely({ __name__: "wait_seconds", queue: "idle" }, () => ({ buckets: [1], sum: 1 })),
    ...minutely({ __name__: "pause_seconds", quantile: "0.5", job: "a" }, () => 0.002),
    ...minutely({ __name__: "pause_seconds", quantile: "0.9", job: "a" }, () => 0.04),
    ...Array.from({ length: 70 }, (_, i) => ({ labels: { __name__: "many", i: String(i) }, value: i })),
  ]);
});

visit("a breakdown handles awkward names and a missing label, and filters are added and removed", {}, async (page) => {
  const heads = page.locator(".chart-head > :is(h3, strong)");
  await page.goto(`${node.pages}/explore?metric=sent.bytes_total&range=10m`);
  await activate(button(page, ROOM));
  await haveTexts(heads, [ODD, "2.05 KiB/s", `Without ${ROOM}`, "150 B/s", "hall", "10.5 B/s"]);
  for (const [value, rate] of [
    [ODD, "2.05 KiB/s"],
    [`Without ${ROOM}`, "150 B/s"],
  ]) {
    await activate(page.getByRole("link", { name: value, exact: true }));
    await haveTexts(page.locator(".chart-legend"), [`Rate${rate}`]);
    await page.goBack();
  }

  await button(page, "Add filter").click();
  await page.getByLabel("Condition").selectOption("is not");
  await page.locator('datalist [value="hall"]').waitFor({ state: "attached" });
  await page.getByLabel("Value", { exact: true }).fill(ODD);
  await assertAccessible(page);
  await button(page, "Add").click();
  await haveTexts(heads, [`Without ${ROOM}`, "150 B/s", "hall", "10.5 B/s"]);
  await page.locator(".filter").click();
  await shows(page, "2.05 KiB/s");
});

visit("native histograms and summaries are recognized by their samples", {}, async (page) => {
  await page.goto(`${node.pages}/explore?metric=wait_seconds&range=10m&by=queue&view=avg`);
  await shows(page, "native histogram");
  await haveTexts(page.locator(".chart-head > :is(h3, strong)"), ["slow", "2.50 s", "idle", "–"]);
  await shows(page, "No observations");
  await page.getByRole("link", { name: "pause_seconds" }).click();
  await haveTexts(page.locator(".chart-legend > span"), ["quantile 0.52 ms", "quantile 0.940 ms"]);
  await haveTexts(page.getByRole("group", { name: "Label", exact: true }).getByRole("button"), ["None", "job"]);
});

visit("a long list of values is cut, and a new range queries only the graphs in view", {}, async (page) => {
  const ranges = formsTo(page, "query_range");
  await page.goto(`${node.pages}/explore?metric=many&by=i`);
  await shows(page, "Only the 60 largest values are shown.");
  await haveTexts(
    page.locator(".breakdown h3"),
    Array.from({ length: 60 }, (_, i) => String(69 - i)),
  );
  await page.locator(".breakdown .explored").last().scrollIntoViewIfNeeded();
  await page.getByRole("img", { name: "Average of 10" }).waitFor();
  await page.evaluate(() => scrollTo(0, 0));
  await button(page, "Longer range").click();
  await page.locator('.breakdown[aria-busy="false"]').waitFor();
  assert.equal(ranges.filter(({ query }) => query!.includes('i="10"')).length, 1);
  assert(!ranges.some(({ query }) => query!.includes('i="40"')));
});
