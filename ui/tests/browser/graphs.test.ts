// The operands of an empty result, the time picker, automatic refresh, and the history of alerts, on one node.

import assert from "node:assert/strict";
import { before, test } from "node:test";
import type { Page } from "playwright-core";
import { formatExpr } from "../../src/pages/query/syntax_tree";
import {
  activate,
  assertAccessible,
  button,
  formsTo,
  hasDrawn,
  hasLoaded,
  haveTexts,
  queryPath,
  shows,
  visit,
} from "../rig/browser";
import { eventually } from "../rig/eventually";
import { remoteWrite } from "../rig/remote_write";
import { Varve } from "../rig/varve";

const MINUTE_MS = 60_000;
const ODD = '<img src=x> "odd"';

let node: Varve;

before(async () => {
  node = await Varve.run(["--enable-feature=promql-extended-range-selectors,promql-binop-fill-modifiers"]);
});

async function assertAccessibleEverywhere(page: Page): Promise<void> {
  for (const [colorScheme, width] of [
    ["dark", 390],
    ["light", 1280],
  ] as const) {
    await page.emulateMedia({ colorScheme });
    await page.setViewportSize({ width, height: 800 });
    await assertAccessible(page);
  }
}

test("the text of a syntax tree parses to the same tree", async () => {
  const parse = (query: string) =>
    node.ask("api/v1/parse_query", { method: "POST", body: new URLSearchParams({ query }) });
  for (const query of [
    '-a{b=~"c\\\\d\\n", "e.f"!="ü"} offset -5m ^ -2 > bool (+Inf - 1e-3)',
    '{"a.b", c=""} @ 12.5 / ignoring (x, "y.z") group_left (w) (b @ end() unless on () c)',
    "a * ignoring () group_right () (b or c) + fill_left (0) fill_right (NaN) d",
    'topk by (a) (3, sum without () (rate(a[1h30m] anchored offset 1w))) + count_values("v", b smoothed)',
    "max_over_time((a + b)[1d:] @ start()) - min_over_time(a[1d:5m] offset 1d) * time()",
  ]) {
    const tree = await parse(query);
    assert.deepEqual(await parse(formatExpr(tree)), tree);
  }
  const computed = formatExpr(await parse("rate(a[max_of(step(), 1m) * (2 + -range())] offset (1m / 2))"));
  assert.equal(computed, "rate(a[((max_of(step(), 60) * (2 + ( - range()))))] offset ((60 / 2)))");
  await parse(computed);
});

visit("an empty result shows each operand's series, and the labels that fail to match", {}, async (page) => {
  await remoteWrite(node, [
    { labels: { __name__: "errors", job: "api", code: "500" }, value: 1 },
    { labels: { __name__: "errors", job: "api", code: ODD }, value: 2 },
    { labels: { __name__: "requests", job: "api" }, value: 10 },
  ]);
  await page.goto(`${node.pages}/${queryPath("sum(errors / requests)")}`);
  await haveTexts(page.locator(".operands li > p"), [
    "0 series sum(errors / requests)",
    "0 series errors / requests",
    "2 series errors",
    "1 series requests",
  ]);
  await haveTexts(page.locator(".operands td :is(code, em)"), ["code", '"500"', JSON.stringify(ODD), "", "missing"]);
  await shows(page, "They match with on (job) group_left ().");
  await page.getByText("code: 2 values, job: 1 value").click();
  await shows(page, 'errors{code="500", job="api"}');
  await assertAccessibleEverywhere(page);

  for (const [expr, cause] of [
    ['errors{job="api", code="404"}', 'The metric has no series with code="404".'],
    ["errors / on (job) group_left () requests > 1", "No value passes the comparison."],
    ["rate(requests[5m])", "rate needs two samples"],
    ["requests + reqests", "Check the name and the time."],
  ] as const) {
    await page.goto(`${node.pages}/${queryPath(expr, { tab: "graph" })}`);
    await shows(page, cause);
    assert.equal(await page.locator(".operands .notice").count(), 1);
  }
  await shows(page, "No metric is named reqests. Did you mean requests?");
  await assertAccessible(page);
  await page.getByRole("link", { name: "requests", exact: true }).click();
  await haveTexts(page.locator(".legend button"), ['{job="api"}20']);
});

visit("the extra queries of an empty result are limited in number, series and time", {}, async (page) => {
  const forms = formsTo(page, "query");
  await page.goto(`${node.pages}/${queryPath(Array(30).fill("nothing").join(" + "))}`);
  await shows(page, "Only 20 operands were evaluated.");
  const extra = forms.filter(({ query }) => query!.includes("nothing")).slice(1);
  assert.equal(extra.length, 20);
  for (const { limit, timeout } of extra) assert(limit === "1001" && parseInt(timeout!) <= 15_000);
});

visit("the time picker sets a range in the chosen time zone", { timezoneId: "Asia/Kolkata" }, async (page) => {
  const parameters = () => ["range_input", "end_input"].map((key) => new URL(page.url()).searchParams.get(`g0.${key}`));
  await page.goto(`${node.pages}/${queryPath("vector(time())", { tab: "graph" })}`);
  await page.getByLabel("Time zone").selectOption("Local time");
  await button(page, "Pick a time").click();
  await page.getByLabel("From (local time)").fill("2026-01-31T17:30");
  await page.getByLabel("To (local time)").fill("2026-01-31T12:00");
  await button(page, "Apply").click();
  await shows(page, "The start must be before the end.");
  await assertAccessibleEverywhere(page);
  await page.getByLabel("To (local time)").fill("2026-02-01T19:30");
  await button(page, "Apply").click();
  assert.deepEqual(parameters(), ["1d2h", "2026-02-01 14:00:00"]);
  await hasDrawn(page);

  await button(page, "Pick a time").click();
  await button(page, "Last 6h").click();
  assert.deepEqual(parameters(), ["6h", null]);

  await page.getByRole("tab", { name: "Table" }).click();
  await button(page, "Pick a time").click();
  await page.getByLabel("At (local time)").fill("2026-01-31T17:30");
  await page.keyboard.press("Enter");
  await shows(page, String(Date.UTC(2026, 0, 31, 12) / 1000));
});

visit(
  "a refresh moves the graph, and waits for the last one and for a visible tab",
  { failures: /503/ },
  async (page) => {
    const setHidden = (value: boolean) =>
      page.evaluate((value) => {
        Object.defineProperty(document, "hidden", { value, configurable: true });
        document.dispatchEvent(new Event("visibilitychange"));
      }, value);
    const value = () => page.locator(".legend .muted").first().textContent();
    const held: (() => void)[] = [];
    const forms = formsTo(page, "query_range");
    const expr = 'vector(time() % 9999) or label_replace(vector(1), "a", "b", "", "")';
    await page.clock.install();
    await page.goto(`${node.pages}/${queryPath(expr, { tab: "graph" })}`);
    await page.getByLabel("Refresh").selectOption("15m");
    // A jump of the clock must not time out a readiness probe, after which the page would repeat its queries.
    await page.addInitScript(() => (AbortSignal.timeout = () => new AbortController().signal));
    await page.goto(page.url());
    await hasDrawn(page);
    assert.equal(await page.getByLabel("Refresh").inputValue(), "15m");
    await page.locator(".legend button").first().click();
    const [first, count] = [await value(), forms.length];

    await page.route("**/query_range", (route) => held.push(() => void route.continue()), { times: 1 });
    await page.clock.fastForward(16 * MINUTE_MS);
    await eventually(() => assert.equal(held.length, 1));
    await page.clock.fastForward(60 * MINUTE_MS);
    assert.equal(await value(), first);
    await setHidden(true);
    held[0]!();
    await eventually(async () => assert.notEqual(await value(), first));
    await page.getByRole("img", { name: "Graph of 1 series" }).waitFor();
    await page.clock.fastForward(60 * MINUTE_MS);
    await hasDrawn(page);
    assert.equal(forms.length, count + 1);

    await page.route("**/query_range", (route) => route.fulfill({ status: 503, body: "busy" }), { times: 1 });
    await setHidden(false);
    await shows(page, "The result below is from");
    await hasDrawn(page);
    await page.clock.fastForward(16 * MINUTE_MS);
    await page.getByRole("alert").waitFor({ state: "detached" });
    assert.equal(forms.length, count + 3);
  },
);

visit("the history shows when alerts were pending and firing", {}, async (page) => {
  await page.goto(`${node.pages}/alerts`);
  await activate(button(page, "History"));
  await shows(page, "No alert was pending or firing in this range.");

  // Without a stale marker, a sample is current for five minutes.
  const nowMs = Math.floor(Date.now() / MINUTE_MS) * MINUTE_MS;
  for (const [minutesAgo, alertname, alertstate, instance] of [
    [50, ODD, "pending", "a"],
    [45, ODD, "firing", "a"],
    [20, ODD, "firing", "b"],
    [1, "Slow", "pending", "a"],
  ] as const) {
    const labels = { __name__: "ALERTS", alertname, alertstate, instance };
    await remoteWrite(node, [{ labels, value: 1, atMs: nowMs - minutesAgo * MINUTE_MS }]);
  }
  await button(page, "Pick a time").click();
  await button(page, "Last 1h").click();
  await haveTexts(page.locator(".history > div:has(a)"), ["Slow only pending", `${ODD} fired 2 times, for 10m`]);
  await assertAccessibleEverywhere(page);
  await page.getByRole("link", { name: ODD }).click();
  await haveTexts(page.locator("td:is(:nth-child(-n+2), :last-child)"), [
    ...["firing", 'instance="b"', "5m"],
    ...["firing", 'instance="a"', "5m"],
    ...["pending", 'instance="a"', "5m"],
  ]);
  await assertAccessibleEverywhere(page);

  // These alerts are much shorter than a step, and the last one is in the step that has not ended.
  await page.goto(`${node.pages}/alerts?by=history&range=90d`);
  await hasLoaded(page);
  assert.equal(await page.locator(".history a").count(), 2);
  await page.getByRole("searchbox").fill("slow");
  await haveTexts(page.locator(".history a"), ["Slow"]);
});
