// Old panels and schema v2 in the browser, against values that are calculated from the samples below.

import assert from "node:assert/strict";
import { mkdirSync } from "node:fs";
import { join } from "node:path";
import { before } from "node:test";
import type { Locator, Page } from "playwright-core";
import { assertAccessible, button, hasDrawn, haveTexts, shows, visit } from "../rig/browser";
import { hasPanels, panel } from "../rig/dashboards";
import { OLD, V2 } from "../rig/old_dashboard_files";
import { remoteWrite } from "../rig/remote_write";
import { Varve } from "../rig/varve";

const STEP_MS = 600_000;
const TALL = { viewport: { width: 1280, height: 1600 } };

/** One sample for each step. A step is longer than the lookback, so `old` has no value after its second. */
const SAMPLES = { idle: [0, 0, 0, 0], jobs: [512, 512, 1024, 1024], mail: [1024, 3072, 2048, 2048], old: [700, 300] };

const FROM_MS = (Math.floor(Date.now() / STEP_MS) - 4) * STEP_MS;
const RANGE = `from=${FROM_MS}&to=${FROM_MS + 3 * STEP_MS + 1000}&scrape=10m`;

const FILTERED = {
  templating: {
    list: [
      { name: "filters", type: "adhoc", filters: [{ key: "queue", operator: "=~", value: "mail|jobs" }] },
      { name: "host", type: "query", query: "label_values(queue_bytes, host)" },
    ],
  },
  panels: [{ id: 7, type: "stat", title: "Total", targets: [{ expr: "count(queue_bytes)" }] }],
};

let node: Varve;

before(async () => {
  node = await Varve.prepare(["run", "--web.dashboards.path=files"]);
  mkdirSync(join(node.folder, "files"));
  node.write("files/old.json", { uid: "old", ...OLD });
  node.write("files/filtered.json", { uid: "filtered", ...FILTERED });
  node.write("files/new.json", { apiVersion: "dashboard.grafana.app/v2", metadata: { name: "new" }, spec: V2 });
  await node.start().says("msg=ready");
  const queues = Object.entries(SAMPLES).flatMap(([queue, values]) =>
    values.map((value, i) => ({ labels: { __name__: "queue_bytes", queue }, value, atMs: FROM_MS + i * STEP_MS })),
  );
  await remoteWrite(node, [...queues, { labels: { __name__: "node_cpu_seconds_total" }, value: 1 }]);
});

async function open(page: Page, uid: string): Promise<void> {
  await page.goto(`${node.pages}/dashboards?uid=${uid}&${RANGE}`);
  await hasPanels(page);
}

async function hasRows(table: Locator, rows: string[][]): Promise<void> {
  await haveTexts(table.locator("th, td"), rows.flat());
}

async function assertAccessibleInBothLayouts(page: Page): Promise<void> {
  await assertAccessible(page);
  await page.emulateMedia({ colorScheme: "dark" });
  await page.setViewportSize({ width: 360, height: 4000 });
  await hasPanels(page);
  await assertAccessible(page);
}

visit("old panels show the values of their samples", TALL, async (page) => {
  await open(page, "old");
  const readings = { "Single stat": "3.0 KiB", Gauge: "2.0 KiB", Ranges: "Busy", Absent: "N/A" };
  for (const [title, value] of Object.entries(readings))
    await haveTexts(panel(page, title).locator(".reading"), [value]);
  await hasDrawn(panel(page, "Graph"));
  await hasRows(panel(page, "Graph"), [
    ["Name", "Mean", "Last *"],
    ["jobs", "768 B", "1 KiB"],
    ["mail", "2 KiB", "2 KiB"],
    ["old", "500.0", "300.0"],
  ]);
  await hasRows(panel(page, "Table"), [
    ["queue", "Size"],
    ["mail", "2 KiB"],
    ["jobs", "1 KiB"],
    ["Unused", "0 B"],
  ]);
  assert.equal(
    await page.getByRole("link", { name: "jobs" }).getAttribute("href"),
    "dashboards?uid=old&var-q=jobs&var-n=1024",
  );
  await hasRows(panel(page, "Aggregations"), [
    ["Metric", "Avg"],
    ["idle", "0.00"],
    ["jobs", "768.00"],
    ["mail", "2.05 K"],
    ["old", "500.00"],
  ]);
  // The maxima add up to 4796.
  await hasRows(panel(page, "Pie"), [
    ["Name", "Value", "Percent"],
    ["mail", "3 KiB", "64%"],
    ["jobs", "1 KiB", "21%"],
    ["old", "700 B", "15%"],
    ["idle", "0 B", "0%"],
  ]);
  await haveTexts(panel(page, "Series").locator(".reading"), ["0 B", "1 KiB", "3 KiB", "700.0"]);
  // At the first step, three samples are below 1024.
  await haveTexts(panel(page, "Heatmap").locator(".colour-scale"), ["0  3"]);
  await haveTexts(panel(page, "Text").locator("p"), ["Mail & jobs"]);
  await shows(panel(page, "Histogram"), 'A graph whose X axis has the mode "histogram" is not supported.');

  await shows(panel(page, "Tiny"), "–");
  assert.equal(
    await panel(page, "Tiny").getByLabel("No data").getAttribute("title"),
    "No data\nNo samples of queue_errors",
  );
  const background = await panel(page, "Absent")
    .locator(".stat")
    .evaluate((it) => it.style.background);
  assert.match(background, /^rgb\(0, \d+, 0\)$/);
  await assertAccessibleInBothLayouts(page);
});

visit("a file in schema v2 opens, and its legends see ended series", TALL, async (page) => {
  await open(page, "new");
  await haveTexts(page.locator("h2 .text"), ["Legends", "Queues", "Queues / mail", "Queues / jobs"]);
  const others = [
    ["Name", "Last", "Min"],
    ["idle", "0", "0"],
    ["jobs", "1024", "512"],
    ["mail", "2048", "1024"],
  ];
  await hasRows(panel(page, "Ended"), [...others, ["old", "–", "300"]]);
  await hasRows(panel(page, "Zero"), [...others, ["old", "0", "0"]]);
  await haveTexts(page.locator(".stat .reading"), ["2 KiB", "1 KiB"]);
  await haveTexts(panel(page, "Bars").locator(".reading-name, .reading"), [
    "idle",
    "0",
    "jobs",
    "1024",
    "mail",
    "3072",
    "old",
    "700",
  ]);
  await hasDrawn(panel(page, "States"));
  await haveTexts(panel(page, "States").locator(".legend-entry"), ["0", "Filled"]);
  await assertAccessibleInBothLayouts(page);
});

visit("queries name their panel and apply saved filters, and an empty variable is explained", {}, async (page) => {
  const request = page.waitForRequest(/query_range/);
  await open(page, "filtered");
  const headers = (await request).headers();
  assert.deepEqual([headers["x-dashboard-uid"], headers["x-panel-id"]], ["filtered", "7"]);
  await haveTexts(page.locator(".reading"), ["2"]);
  await shows(page, "$host has no values in this time range.");
  await shows(page, "label_values(queue_bytes, host)");
  await assertAccessible(page);
});

visit(
  "the controls stay in view, and take one line on a phone",
  { viewport: { width: 1280, height: 600 } },
  async (page) => {
    await open(page, "new");
    const controls = page.locator(".dashboard-controls");
    await panel(page, "Size of jobs").scrollIntoViewIfNeeded();
    assert.equal((await controls.boundingBox())!.y, 0);
    await page.setViewportSize({ width: 360, height: 640 });
    assert((await controls.boundingBox())!.height < 60);
    await controls.getByRole("button", { name: /queue: All$/ }).click();
    await button(page, "queue All").click();
    await button(page.locator(".menu-list"), "jobs").click();
    await haveTexts(page.locator("h2 .text"), ["Legends", "Queues", "Queues / jobs"]);
  },
);

visit("bundled dashboards with data are listed first", {}, async (page) => {
  await page.goto(`${node.pages}/dashboards`);
  await haveTexts(page.locator(".card h2"), ["General", "System", "Application", "Business", "Cluster", "Performance"]);
  assert.equal(await page.locator(".dashboard-list a", { hasText: "no data" }).count(), 10);
  await assertAccessible(page);
});
