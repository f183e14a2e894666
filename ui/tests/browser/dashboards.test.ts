// The dashboards of a node that scrapes itself, node_exporter and a Flask application, and has a directory of files.

import assert from "node:assert/strict";
import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { after, before } from "node:test";
import type { Page } from "playwright-core";
import { assertAccessible, button, hasDrawn, haveTexts, shows, visit } from "../rig/browser";
import { FAULTY, LONG, MARKUP, ROOMS } from "../rig/dashboard_files";
import { assertShows, hasPanels, panel, startNodeExporter } from "../rig/dashboards";
import { eventually } from "../rig/eventually";
import { type Flask, startFlask } from "../rig/flask";
import { remoteWrite } from "../rig/remote_write";
import { Varve } from "../rig/varve";

const STEP_MS = 15_000;
const TALL = { viewport: { width: 1280, height: 2400 } };

let node: Varve;
let flask: Flask;

before(async () => {
  flask = await startFlask({ failing: true });
  node = await Varve.prepare(["run", "--config.file=varve.yml", "--web.dashboards.path=files"]);
  const jobs = Object.entries({ varve: node.address, node: await startNodeExporter(), assistant: flask.address });
  node.write("varve.yml", {
    global: { scrape_interval: "1s" },
    scrape_configs: jobs.map(([job_name, target]) => ({ job_name, static_configs: [{ targets: [target] }] })),
  });
  mkdirSync(join(node.folder, "files"));
  const fromApi = JSON.stringify({ meta: {}, dashboard: { uid: "rooms", ...ROOMS } });
  writeFileSync(join(node.folder, "files/rooms.json"), `\ufeff${fromApi}`);
  writeFileSync(join(node.folder, "files/cut.json"), fromApi.slice(0, 100));
  node.write("files/faulty.json", { uid: "faulty", ...FAULTY });
  node.write("files/long.json", { uid: "long", ...LONG });
  await node.start().says("msg=ready");
  const rooms = [
    ["east", MARKUP, 18],
    ["east", "a.b", 21.5],
    ["east", "a+b", 25],
    ["west", "hall", 12],
  ] as const;
  await remoteWrite(
    node,
    rooms.map(([site, room, value]) => ({ labels: { __name__: "temperature", site, room }, value })),
  );
});

after(() => flask.stop());

async function open(page: Page, search: string): Promise<void> {
  await page.goto(`${node.pages}/dashboards?uid=${search}`);
  await hasPanels(page);
}

/** Five minutes up to a step at which all jobs have rates and no scrape is under way, and the API's values there. */
function scrapedRange() {
  return eventually(async () => {
    const toMs = Math.floor((Date.now() - 3000) / STEP_MS) * STEP_MS;
    const valueOf = async (query: string) =>
      Number(
        (await node.ask(`api/v1/query?${new URLSearchParams({ query, time: String(toMs / 1000) })}`)).result[0]
          .value[1],
      );
    assert.equal(await valueOf("count(sum_over_time(up[1m]) > 3)"), 3);
    return { range: `from=${toMs - 300_000}&to=${toMs}`, valueOf };
  });
}

visit("the list names a broken file, and finds a new one without a reload of the node", {}, async (page) => {
  await page.goto(`${node.pages}/dashboards`);
  await shows(page, "cannot read cut.json: invalid JSON");
  assert.equal(await page.locator(".dashboard-list a").count(), 12 + 3);
  await assertAccessible(page);
  node.write("files/new.json", { title: "Brand new", panels: [] });
  await page.reload();
  await page.getByLabel("Search dashboards").fill("brand");
  await page.getByRole("link", { name: "Brand new" }).click();
  await shows(page, "This dashboard has no panels.");
});

visit("variables select series, repeat panels, and survive a reload with the other state", TALL, async (page) => {
  await open(page, "rooms");
  const stats = page.locator(".stat .reading");
  await haveTexts(stats, ["18 °C", "25 °C", "21.5 °C"]);
  await haveTexts(panel(page, "Warmest").locator(".reading"), ["25 °C"]);
  await haveTexts(panel(page, "Margins").locator("tr"), ["roomNowMargin", `${MARKUP}1812`, "a.b21.58.50", "a+b255"]);
  await page.getByRole("link", { name: "a+b" }).click();
  await haveTexts(stats, ["25 °C"]);
  await button(page, "room a+b").click();
  await button(page.locator(".menu-list"), "a.b").click();
  await haveTexts(stats, ["25 °C", "21.5 °C"]);
  await page.keyboard.press("Escape");
  await button(panel(page, "History"), "a.b").click();
  await button(page, "More 1 panel").click();
  await button(panel(page, "History"), "Max").click();
  await panel(page, "Margins").getByRole("button", { name: "Now" }).click();

  await page.reload();
  await haveTexts(page.locator("th[aria-sort=descending]"), ["Max", "Now"]);
  await haveTexts(panel(page, "Margins").locator("tbody tr"), ["a+b255", "a.b21.58.50"]);
  await haveTexts(panel(page, "Bars").locator(".reading"), ["25 °C", "21.5 °C"]);
  await haveTexts(panel(page, "History").locator("tr:has([aria-pressed=true])"), ["a.b21.5 °C"]);
  await button(page, "site east").click();
  await page.keyboard.type("we\n");
  await haveTexts(stats, ["12 °C"]);
  await page.goBack();
  await haveTexts(stats, ["25 °C", "21.5 °C"]);
  await button(panel(page, "Warmest"), "Enlarge").click();
  await haveTexts(page.locator(".dashboard-panel"), ["Warmest25 °C"]);
});

visit(
  "a faulty panel says why and shows no number, and markup stays text",
  { ...TALL, failures: /status of 400/ },
  async (page) => {
    await open(page, "faulty");
    for (const [title, message] of Object.entries({
      Nodes: 'The panel type "nodeGraph" is not supported.',
      Logs: 'The data source "loki" is not supported.',
      Trend: 'The transformation "regression" is not supported.',
      Pattern: "Invalid regular expression",
      Syntax: "parse error",
      Quantile: "quantile value should be between 0 and 1",
      Notes: /^Call <me>$/,
    })) {
      await shows(panel(page, title), message);
    }
    await haveTexts(page.locator(".reading"), ["+Inf", "7"]);
    await haveTexts(page.locator("h1"), [`Dashboards / ${MARKUP}`]);
    await haveTexts(page.locator(".markdown :is(.heading, strong, a)"), ["Runbook", "bold", "image"]);
    assert.equal(await page.locator("main img, a[href^=javascript]").count(), 0);
    await assertAccessible(page);
  },
);

visit("only visible panels query, six at a time, and again at each refresh", {}, async (page) => {
  // The browser has its own limit of six connections, so the requests are counted where the page starts them.
  await page.addInitScript(() => {
    const original = fetch;
    let running = 0;
    window.fetch = (url, init) => {
      if (!String(url).endsWith("query_range")) return original(url, init);
      sessionStorage.most = Math.max(sessionStorage.most ?? 0, ++running);
      return original(url, init).finally(() => running--);
    };
  });
  const queries: string[] = [];
  page.on("request", (it) => queries.push(...new URLSearchParams(it.postData() ?? "").getAll("query")));
  await page.clock.install();
  await open(page, "long&scrape=15s&refresh=15m");
  const visible = await page
    .locator(".dashboard-panel")
    .evaluateAll((all) => all.filter((it) => it.getBoundingClientRect().top < innerHeight).length);
  assert.equal(queries.length, visible);
  await page.clock.fastForward("15:00");
  await eventually(() => assert.equal(queries.length, 2 * visible));
  await panel(page, "Number 59").scrollIntoViewIfNeeded();
  await haveTexts(panel(page, "Number 59").locator(".reading"), ["59"]);
  assert(!queries.includes("vector(30)"));
  assert.equal(await page.evaluate(() => sessionStorage.most), "6");
});

visit("rates have values if a job is scraped only once a minute", {}, async (page) => {
  const slow = await Varve.run([]);
  const startMs = Date.now() - 600_000;
  for (let minute = 0; minute <= 10; minute++) {
    const atMs = startMs + minute * 60_000;
    await remoteWrite(slow, [
      { labels: { __name__: "up" }, value: 1, atMs },
      { labels: { __name__: "project_ai_requests_total" }, value: 120 * minute, atMs },
    ]);
  }
  await page.goto(`${slow.pages}/dashboards?uid=app-red&from=now-15m`);
  await assertShows(panel(page, "Requests").locator(".reading"), 2);
  await page.goto(`${page.url()}&scrape=15s`);
  await shows(panel(page, "Requests"), "No data");
  await slow.kill();
});

visit("the application's and the host's values equal the API's", TALL, async (page) => {
  const { range, valueOf } = await scrapedRange();
  const reading = (title: string) => panel(page, title).locator(".reading");
  await open(page, `app-red&${range}`);
  const requests = await valueOf("sum(rate(project_ai_requests_total[1m]))");
  const errors = await valueOf('sum(rate(project_ai_requests_total{status="500"}[1m]))');
  const buckets = "sum by (le) (rate(project_ai_request_duration_seconds_bucket[1m]))";
  await assertShows(reading("Requests"), requests);
  await assertShows(reading("Errors"), errors / requests);
  await assertShows(reading("Latency (p95)"), await valueOf(`histogram_quantile(0.95, ${buckets})`));
  await hasDrawn(panel(page, "Latency distribution"));

  await open(page, `sys-hosts&${range}`);
  await assertShows(
    reading("Memory"),
    await valueOf("1 - node_memory_MemAvailable_bytes / node_memory_MemTotal_bytes"),
  );
  const plot = panel(page, "Available memory").locator(".u-over");
  await plot.hover({ position: { x: (await plot.boundingBox())!.width - 2, y: 20 } });
  await assertShows(page.locator(".tooltip .number"), await valueOf("node_memory_MemAvailable_bytes"));
});

visit("the cursor is shared, a drag zooms, and a panel opens in Query", TALL, async (page) => {
  const { range } = await scrapedRange();
  await open(page, `sys-hosts&${range}`);
  const { x, y, width } = (await panel(page, "Available memory").locator(".u-over").boundingBox())!;
  await page.mouse.move(x + width / 2, y + 20);
  await panel(page, "CPU by mode").locator(".u-cursor-x:not(.u-off)").waitFor();
  await page.mouse.down();
  await page.mouse.move(x + 0.7 * width, y + 20);
  await page.mouse.up();
  await page.waitForURL((url) => !url.search.endsWith(range));
  const zoomed = new URL(page.url()).searchParams;
  assert(Math.abs(Number(zoomed.get("to")) - Number(zoomed.get("from")) - 60_000) < 3000);
  await page.goBack();
  assert(page.url().endsWith(range));

  await button(page, "Pick a time").click();
  await button(page, "Last 15m").click();
  await page.waitForURL(/from=now-15m&to=now$/);
  await hasPanels(page);
  await panel(page, "Available memory").getByLabel("Open in Query").click();
  await shows(page.locator(".legend"), "node_memory_MemAvailable_bytes");
  assert.equal(await page.getByLabel("Range", { exact: true }).inputValue(), "15m");
});

visit(
  "no bundled panel has a placeholder, and a dashboard without metrics names its exporters",
  { viewport: { width: 1280, height: 5000 } },
  async (page) => {
    const { range } = await scrapedRange();
    const needs: Record<string, string[]> = {
      "sys-kubernetes": ["This dashboard needs cAdvisor and kube-state-metrics."],
      "biz-slo": ["This dashboard needs its recording rules."],
    };
    const summaries: { uid: string; bundled: boolean }[] = await node.ask("api/v1/dashboards");
    for (const { uid } of summaries.filter(({ bundled }) => bundled)) {
      await open(page, `${uid}&${range}`);
      await haveTexts(page.locator(".placeholder, .panel-body:empty"), []);
      await haveTexts(page.locator(".dashboard > .notice > strong"), needs[uid] ?? []);
    }
  },
);

visit("the start page and Cluster lead to the node's own metrics", {}, async (page) => {
  await scrapedRange();
  for (const path of ["", "cluster"]) {
    await page.goto(`${node.pages}/${path}`);
    await shows(page, /^Memory [\d.]+ MiB$/);
    await shows(page, /^Free disk space [\d.,]+ [MGTP]iB$/);
    await shows(page, /^Write latency \(p99\) [\d.]+m?s$/);
    await page.getByRole("link", { name: /^Samples per second [1-9]/ }).click();
    await shows(panel(page, "Samples").locator(".reading"), /[1-9]/);
  }
});

visit("all panel types are accessible in light, dark and narrow", TALL, async (page) => {
  const { range } = await scrapedRange();
  for (const search of [`app-red&${range}`, "rooms&expand=5"]) {
    await open(page, search);
    for (const [colorScheme, width] of [
      ["light", 1280],
      ["dark", 1280],
      ["light", 360],
    ] as const) {
      await page.emulateMedia({ colorScheme });
      await page.setViewportSize({ ...TALL.viewport, width });
      await hasPanels(page);
      await assertAccessible(page);
    }
  }
  await page.getByRole("button", { name: "Last 5m · site: east · room: All" }).click();
  await button(page, "room All").click();
  await assertAccessible(page);
});
