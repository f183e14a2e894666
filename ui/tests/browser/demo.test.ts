// All pages on `varve demo`: their looks, the way from typing to a shared graph, and what each page answers.

import assert from "node:assert/strict";
import { before, test } from "node:test";
import { POLICY } from "../../scripts/serve.mjs";
import {
  assertAccessible,
  button,
  card,
  copyWith,
  formsTo,
  hasDrawn,
  hasLoaded,
  haveTexts,
  lineCount,
  queryPath,
  screenshot,
  shows,
  visit,
} from "../rig/browser";
import { hasPanels } from "../rig/dashboards";
import { eventually } from "../rig/eventually";
import { assertDashboardUsage } from "../rig/usage";
import { Varve } from "../rig/varve";

const METRIC = "project_ai_requests_total";
const RATES = `sum by (endpoint) (rate(${METRIC}[5m]))`;
const PEAKS = `SELECT endpoint, round(avg(value), 2) AS average, round(max(value), 2) AS peak
FROM promql('${RATES}',
            now() - INTERVAL '1 hour', now(), '1m')
GROUP BY endpoint ORDER BY peak DESC`;
const SILENCE_COMMENT = "Planned maintenance of the staging database";

let demo: Varve;

before(async () => {
  demo = await (await Varve.prepare(["demo"])).start().says("Ctrl-C");
  // The demo has no silences, so their page would be empty.
  const body = JSON.stringify({
    matchers: [{ name: "environment", value: "staging", isRegex: false }],
    startsAt: new Date(),
    endsAt: new Date(Date.now() + 7_200_000),
    createdBy: "on-call",
    comment: SILENCE_COMMENT,
  });
  const headers = { "content-type": "application/json" };
  await eventually(() => demo.ask("api/v2/silences", { method: "POST", headers, body }));
});

test("the memory of the demo's one process counts once", () =>
  eventually(async () => {
    const count = async (expr: string) => (await demo.ask(`api/v1/query?query=${expr}`)).result.length;
    assert.equal(await count('process_start_time_seconds{job="varve"}'), 3);
    assert.equal(await count('process_resident_memory_bytes{job="varve"}'), 1);
  }));

test("dashboard files predict the usage that their queries record, and savings equal PromQL's counts", () =>
  assertDashboardUsage(demo));

visit(
  "a user types, chooses a completion, runs, draws, shares, and the link opens the same graph",
  { permissions: ["clipboard-read", "clipboard-write"] },
  async (page) => {
    await page.goto(`${demo.pages}/`);
    await page.locator(".cm-content").click();
    await page.keyboard.type("rate(");
    // The list for earlier letters stays, disabled, until the new one has come.
    const completions = page.locator(".cm-tooltip-autocomplete:not(.cm-tooltip-autocomplete-disabled)");
    await completions.waitFor();
    const typed = METRIC.slice(0, -3);
    await page.keyboard.type(typed);
    await completions.getByText(typed, { exact: true }).first().click();
    await page.keyboard.type("[5m]");
    await page.keyboard.press("Enter");
    const expr = `rate(${METRIC}[5m])`;
    const { result } = await demo.ask(`api/v1/query?query=${expr}`);
    await shows(page, `${result.length} series in`);
    assert.equal(await page.locator("tbody tr").count(), Math.min(result.length, 200));

    await page.getByRole("tab", { name: "Graph" }).click();
    await button(page, "Longer range").click();
    await button(page, "Earlier").click();
    await hasLoaded(page);
    await hasDrawn(page);
    const legend = await page.locator(".legend button").allTextContents();
    assert.equal(legend.length, Math.min(result.length, 100));
    const link = await copyWith(button(page, "Copy link"));
    assert.equal(new URL(link).searchParams.get("g0.expr"), expr);

    const other = await page.context().newPage();
    await other.goto(link);
    await hasDrawn(other);
    await haveTexts(other.locator(".legend button"), legend);
    await haveTexts(other.locator(".cm-content"), [expr]);
    assert.equal(await other.getByLabel("Range", { exact: true }).inputValue(), "2h");
  },
);

visit("a link of Prometheus opens its panels, also below a prefix", {}, async (page) => {
  const end = new Date(Date.now() - 86_400_000).toISOString().slice(0, 10);
  const expr = `sum by (endpoint) (rate(${METRIC}[1h]))`;
  const times = `g0.range_input=2d&g0.step_input=3600&g0.end_input=${end}%2000%3A00%3A00`;
  const first = `g0.expr=${encodeURIComponent(expr)}&g0.tab=0&g0.stacked=1&${times}`;
  const asked = page.waitForRequest(`${demo.pages}/prometheus/api/v1/query_range`);
  await page.goto(`${demo.pages}/prometheus/graph?${first}&g1.expr=1%2B2&g1.tab=1`);
  const { start, end: endS, step } = (await asked).postDataJSON();
  assert.deepEqual([start, endS, step].map(Number), [
    Date.parse(end) / 1000 - 2 * 86_400,
    Date.parse(end) / 1000,
    3600,
  ]);
  await hasDrawn(card(page, "Query 1"));
  assert.equal(await button(page, "Stacked").getAttribute("aria-pressed"), "true");
  await haveTexts(card(page, "Query 2").locator("td"), ["scalar", "3"]);

  await button(card(page, "Query 1"), "Remove").click();
  await haveTexts(page.locator(".cm-content"), ["1+2"]);
  await page.goBack();
  await haveTexts(page.locator(".cm-content"), [expr, "1+2"]);
  await page.getByRole("link", { name: "Status" }).click();
  await shows(page, "Prometheus API version");
  assert.equal(page.url(), `${demo.pages}/prometheus/status`);
});

visit("a graph has a tooltip, a legend that chooses, and zooms to what is dragged over", {}, async (page) => {
  await page.goto(`${demo.pages}/${queryPath(RATES, { tab: "graph" })}`);
  await hasDrawn(page);
  await page.locator(".legend button").nth(1).click();
  await page.getByRole("img", { name: "Graph of 1 series" }).waitFor();
  const name = (await page.locator(".legend .series").nth(1).textContent())!;
  const { x, y, width, height } = (await page.locator(".plot").boundingBox())!;
  let nudge = 0;
  await eventually(async () => {
    await page.mouse.move(x + width / 2 + (nudge ^= 1), y + height / 2);
    assert.deepEqual(await page.locator(".tooltip .series").allTextContents(), [name]);
  });
  await page.mouse.down();
  await page.mouse.move(x + 0.75 * width, y + height / 2, { steps: 3 });
  await page.mouse.up();
  await page.waitForURL(/range_input=1\dm.*end_input=/);
  await hasDrawn(page);
});

visit("explain names the tier of old samples, and a trace shows the partitions", {}, async (page) => {
  await page.goto(`${demo.pages}/${queryPath(`sum(rate(${METRIC}[1d]))`, { tab: "graph", range_input: "60d" })}`);
  await hasDrawn(page);
  await page.getByRole("tab", { name: "Explain" }).click();
  await shows(page.getByRole("group", { name: "parts of the archive" }), /^(5m|1h|1d)$/);
  await assertAccessible(page);
  await page.getByRole("tab", { name: "Trace" }).click();
  await button(page, "Instant").click();
  await shows(page.getByRole("table"), /partition/);
  await assertAccessible(page);
  await page.locator(".branch button").first().click();
  await eventually(async () => assert.equal(await page.locator("tbody tr").count(), 1));
});

visit("the explorer finds a metric, and its labels lead to their cardinality", {}, async (page) => {
  await page.goto(`${demo.pages}/explore`);
  await page.getByRole("searchbox").fill("ai requests_total");
  await page.getByRole("link", { name: METRIC }).click();
  await shows(page, `sum(rate(${METRIC}[5m]))`);
  await hasDrawn(page);
  await page.getByRole("link", { name: "endpoint", exact: true }).click();
  const { labels } = await demo.ask(`api/v1/cardinality/label_values?selector=${METRIC}&label_names[]=endpoint`);
  const [{ label_value, series_count }] = labels[0].cardinality;
  const row = card(page, "Values of endpoint").locator("tbody tr").first();
  await haveTexts(row.locator("td:nth-child(-n+2)"), [`"${label_value}"`, String(series_count)]);
  await row.getByRole("link").click();
  await shows(page, `${series_count} series in`);
});

visit(
  "Explore leads from a latency to its cause, queries only what is in view, and is not usage",
  { viewport: { width: 1280, height: 900 } },
  async (page) => {
    const metric = "project_ai_inference_duration_seconds_bucket";
    const usage = async () => (await demo.ask(`api/v1/status/metric_names_stats?match_pattern=${metric}`)).records;
    const usageBefore = await usage();
    const instant = formsTo(page, "query");
    const ranges = formsTo(page, "query_range");
    const values = page.locator(".breakdown h3");
    const graphedValues = () => ranges.flatMap(({ query }) => /model="(.*?)"/.exec(query!)?.[1] ?? []);
    await page.goto(`${demo.pages}/explore?metric=${metric}`);
    await shows(page, /^90th percentile[\d.]+ m?s$/);

    await button(page, "model").click();
    await haveTexts(values, ["canvas", "deep", "voice", "swift"]);
    await hasDrawn(page.locator(".breakdown .explored").first());
    assert.equal(instant.filter(({ query }) => query!.startsWith("topk(")).length, 1);
    assert(!graphedValues().includes("swift"));
    await page.locator(".breakdown .explored").last().scrollIntoViewIfNeeded();
    await hasDrawn(page.locator(".breakdown .explored").last());
    assert.equal(graphedValues().filter((value) => value === "swift").length, 1);

    await values.getByText("canvas").click();
    await haveTexts(page.locator(".filter code"), ['model="canvas"']);
    await button(page, "Longer range").click();
    await button(page, "Median").click();
    await button(page, "instance").click();
    await page.reload();
    await shows(page, "Sorted by the median");
    await page.getByRole("img", { name: `Median of ${metric}` }).waitFor();
    for (const { query } of [...instant, ...ranges]) assert.match(query!, /__ignore_usage__=""/);
    assert.deepEqual(await usage(), usageBefore);

    for (let i = 0; i < 4; i++) await page.goBack();
    await haveTexts(page.locator(".filter"), []);
    await page.getByRole("link", { name: "Open deep in Query" }).click();
    await haveTexts(page.locator(".cm-content"), [
      `histogram_quantile(0.9, sum by (le) (rate(${metric}{model="deep"}[5m])))`,
    ]);
    await hasDrawn(page);
    await eventually(async () => assert.notDeepEqual(await usage(), usageBefore));
  },
);

visit("URLs of Grafana and Prometheus open the matching page, also below a prefix", {}, async (page) => {
  await page.goto(`${demo.pages}/prometheus/d/app-red/title?from=now-2h&to=now`);
  await page.locator(".dashboard").waitFor();
  assert.equal(await page.getByLabel("Range", { exact: true }).inputValue(), "2h");
  await page.goto(`${demo.pages}/flags`);
  await haveTexts(page.locator("tr:has(:text-is('max_fetched_series_per_query')) .setting"), ["unlimited"]);
  await page.getByRole("link", { name: "Query activity" }).click();
  await page.waitForURL(`${demo.pages}/queries`);
});

visit("the timeline has a lane for each tier, with the days that it has", {}, async (page) => {
  await page.goto(`${demo.pages}/archive`);
  for (const tier of ["raw", "5m", "1h", "1d"])
    await page.getByRole("img", { name: new RegExp(`^Tier ${tier} has [1-9]`) }).waitFor();
  await shows(card(page, "Storage"), "active");
  // A tier with fewer days than its retention would look like a loss of data.
  for (const { resolution, retentionSeconds } of (await demo.ask("api/v1/status/archive/timeline")).tiers.slice(0, 2)) {
    const label = await page.locator(`.tier-${resolution}`).getAttribute("aria-label");
    assert.equal(label, `Tier ${resolution} has ${retentionSeconds / 86_400} days`);
  }
  await page.setViewportSize({ width: 360, height: 800 });
  for (const name of await page.getByText("raw", { exact: true }).all()) assert.equal(await lineCount(name), 1);
});

visit("the demo has a firing alert, and no problem", {}, async (page) => {
  await page.goto(`${demo.pages}/alerts?by=receiver`);
  await shows(card(page, "on-call"), "PluginFails");
  await page.getByRole("link", { name: "Cluster" }).click();
  await shows(page, "The cluster is healthy.");
  // Scrapes must not begin before the past is stored, or it would be too old.
  const { result } = await demo.ask(
    `api/v1/query?query=${encodeURIComponent('count(up{job!="varve"} offset 5h) / count(up{job!="varve"})')}`,
  );
  assert.equal(result[0].value[1], "1");
});

visit(
  "the theme and the time zone are kept between visits",
  { timezoneId: "Asia/Kolkata", colorScheme: "light" },
  async (page) => {
    await page.goto(`${demo.pages}/${queryPath("time()", { end_input: "2026-01-31 12:00:00" })}`);
    const background = () => page.evaluate(() => getComputedStyle(document.body).backgroundColor);
    const light = await background();
    await page.getByLabel("Theme").selectOption("Dark");
    await page.getByLabel("Time zone").selectOption("Local time");
    await page.reload();
    await shows(page, String(Date.UTC(2026, 0, 31, 12) / 1000));
    assert.equal(await page.getByLabel("Time", { exact: true }).inputValue(), "2026-01-31 17:30:00");
    assert.notEqual(await background(), light);
  },
);

visit("the first load is small, and the query page works before the editor has come", {}, async (page, t) => {
  let deliver = () => {};
  const delivered = new Promise<void>((resolve) => (deliver = resolve));
  await page.route("**/assets/editor.js", (route) => delivered.then(() => route.continue()));
  const response = await page.goto(`${demo.pages}/query`);
  assert.equal(response!.headers()["content-security-policy"], POLICY);
  await page.locator("textarea").click();
  const loaded = await page.evaluate(() => ({
    ms: (performance.getEntriesByType("navigation")[0] as PerformanceNavigationTiming).domContentLoadedEventEnd,
    assets: performance
      .getEntriesByType("resource")
      .flatMap(({ name }) => /assets\/(\w+\.(js|css))/.exec(name)?.[1] ?? []),
  }));
  t.diagnostic(`interactive after ${Math.round(loaded.ms)} ms`);
  assert.deepEqual(loaded.assets.sort(), ["app.css", "app.js", "shared.js"]);

  for (const key of ["1", "Shift+Enter", "+", "2", "Enter"]) await page.keyboard.press(key);
  await haveTexts(page.locator("td"), ["scalar", "3"]);
  deliver();
  await page.locator(".cm-content").waitFor();
  for (const key of ["0", "Enter"]) await page.keyboard.press(key);
  await haveTexts(page.locator("td"), ["scalar", "21"]);
});

/** Each page, a text that it has once its answers are there, and a name if the path does not give one. */
const PAGES: [string, string | RegExp, string?][] = [
  [queryPath("", { tab: "sql", sql: PEAKS }), "rows in", "sql"],
  [`${queryPath(RATES, { tab: "graph" })}&g1.expr=up`, 'job="varve"'],
  [`explore?search=project_ai_re&metric=${METRIC}&filter=status%3D"200"&by=endpoint`, "Sorted by"],
  ["cardinality", "Label pairs with the most series"],
  ["queries", "Slow queries"],
  ["alerts?search=plugin", "of the calls to the mail plugin"],
  ["silences", SILENCE_COMMENT],
  ["rules?search=assistant", "PluginFails"],
  ["targets", /\d+ of \d+ up/],
  ["cluster", "3 of 3"],
  ["archive", "Days are in UTC"],
  ["status?search=web", "for 1d rollups"],
];

for (const [path, text, name = path.split("?")[0]] of PAGES) {
  visit(`${name} is accessible in both themes at three widths`, {}, async (page) => {
    await page.goto(`${demo.pages}/${path}`);
    await shows(page, text);
    await hasLoaded(page);
    await haveTexts(page.locator(".error-id"), []);
    await screenshot(page, name!, demo);
    for (const colorScheme of ["light", "dark"] as const) {
      await page.emulateMedia({ colorScheme });
      for (const width of [1440, 768, 360]) {
        await page.setViewportSize({ width, height: 800 });
        await assertAccessible(page);
      }
    }
  });
}

visit(
  "a dashboard has data in all panels of its first screen",
  { viewport: { width: 1440, height: 1020 } },
  async (page) => {
    await page.goto(`${demo.pages}/dashboards?uid=app-red&from=now-2d`);
    await hasPanels(page);
    await haveTexts(page.locator(".placeholder, .no-data"), []);
    await screenshot(page, "dashboard", demo);
  },
);

visit("a node that queries the demo lists it as a source", {}, async (page) => {
  const sources = [{ name: "us-east", type: "varve", urls: [`http://${demo.address}`], labels: { site: "us-east" } }];
  const node = await Varve.run(["--config.file=varve.yml"], {
    "varve.yml": { query: { labels: { site: "eu-west" }, sources } },
  });
  await node.ask("api/v1/query?query=up");
  await page.goto(`${node.pages}/sources`);
  await haveTexts(card(page, "us-east").locator(".card-head .badge"), ["varve", "up"]);
  await screenshot(page, "sources", node);
});
