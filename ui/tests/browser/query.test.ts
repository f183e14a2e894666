// Queries on one node: its first samples, keys, errors, large results, histograms, and the list of running queries.

import assert from "node:assert/strict";
import { before } from "node:test";
import {
  activate,
  assertAccessible,
  button,
  card,
  copyWith,
  downloadCsv,
  hasDrawn,
  haveTexts,
  lineCount,
  queryPath,
  shows,
  visit,
} from "../rig/browser";
import { eventually } from "../rig/eventually";
import { remoteWrite } from "../rig/remote_write";
import { Varve } from "../rig/varve";

/** Sorts a day of seconds for each second of another day: it runs until somebody ends it, and needs little memory. */
const ENDLESS = "max_over_time(quantile_over_time(0.5, sin(vector(time()))[1d:1s])[1d:1s])";

let node: Varve;

before(async () => {
  node = await Varve.run(["--query.log-slower-than=1ms", "--query.timeout=10m"]);
});

visit("an empty node shows how to send samples, until the first one comes", {}, async (page) => {
  await page.goto(`${node.pages}/query`);
  await shows(page, `url: ${node.pages}/api/v1/write`);
  await assertAccessible(page);
  await remoteWrite(node, [{ labels: { __name__: "temperature" }, value: 21 }]);
  await page.getByText("No samples received yet").waitFor({ state: "detached" });
});

visit(
  "a copy button confirms each click for two seconds",
  { permissions: ["clipboard-read", "clipboard-write"] },
  async (page) => {
    await page.clock.install({ time: 0 });
    await page.clock.pauseAt(Date.now());
    await page.goto(`${node.pages}/${queryPath("1")}`);
    const copyButton = page.getByRole("button", { name: /^(Copy link|Copied)$/ });
    await copyButton.waitFor();
    await page.clock.runFor(1500);
    // Each jump passes the end of an earlier two seconds: those since the page appeared, then since the first click.
    for (const click of ["first", "second"]) {
      assert.equal(await copyWith(copyButton), page.url());
      await haveTexts(copyButton, ["Copied"]);
      await page.clock.fastForward(1500);
      assert.equal(await copyButton.textContent(), "Copied", `the ${click} click is no longer confirmed`);
    }
    await page.clock.runFor(500);
    await haveTexts(copyButton, ["Copy link"]);
  },
);

visit("keys alone complete, run, change the tab, bring back a query and change the page", {}, async (page) => {
  await remoteWrite(node, [{ labels: { __name__: "keyboard_presses" }, value: 4 }]);
  await page.goto(`${node.pages}/query`);
  await page.locator(".cm-content").waitFor();
  const press = async (...keys: string[]) => {
    for (const key of keys) await page.keyboard.press(key);
  };
  await page.keyboard.type("/keyboard_p");
  await eventually(async () => {
    await press("ArrowDown");
    assert.deepEqual(await page.locator("[role=option][aria-selected=true]").allTextContents(), ["keyboard_presses"]);
  });
  await press("Enter", "Shift+Enter", "*", "2", "Enter");
  await haveTexts(page.locator("td"), ["{}", "8"]);
  assert.equal(new URL(page.url()).searchParams.get("g0.expr"), "keyboard_presses\n*2");

  await press("Control+a", "7", "Enter");
  await haveTexts(page.locator("td"), ["scalar", "7"]);
  await press("Tab", "Tab", "ArrowRight", "ArrowRight");
  await shows(page, "Internal execution plan");
  await press("Home", "Tab", "Tab", "Enter");
  await haveTexts(page.locator("dialog .choices button"), ["7", "keyboard_presses\n*2"]);
  await press("Tab", "Tab", "Enter");
  await haveTexts(page.locator("td"), ["{}", "8"]);
  await haveTexts(page.locator(":focus"), ["History"]);

  await press("?");
  await shows(page.getByRole("dialog"), "Insert a line break");
  await assertAccessible(page);
  await press("Escape");
  await page.locator("dialog").waitFor({ state: "detached" });
  await press("g", "t");
  await haveTexts(page.locator("h1:focus"), ["Targets"]);
  assert.equal(await page.title(), "Targets · Varve");
});

visit("typing over highlighted text breaks no rule of the policy", {}, async (page) => {
  await page.goto(`${node.pages}/${queryPath("sum by (a) (rate(a[1h]))")}`);
  await page.locator(".cm-content").click();
  await page.keyboard.press("Control+a");
  await page.keyboard.type("(");
  await haveTexts(page.locator(".cm-content"), ["(sum by (a) (rate(a[1h])))"]);
  await page.keyboard.press("Control+a");
  await page.keyboard.type("42");
  await haveTexts(page.locator(".cm-content"), ["42"]);
});

visit("on a phone the menu leads to each page", { viewport: { width: 360, height: 700 } }, async (page) => {
  await page.goto(`${node.pages}/query`);
  await button(page, "Menu").click();
  await assertAccessible(page);
  await page.getByRole("link", { name: "Rules" }).click();
  await shows(page, "There are no rules.");
  await page.getByRole("navigation").waitFor({ state: "hidden" });
});

visit(
  "a parse error is shown at its place, and warnings and infos above the result",
  { failures: /status of 400/ },
  async (page) => {
    await page.goto(`${node.pages}/${queryPath('sum(\n  a{b="ü"} ] 1)')}`);
    await shows(page.getByRole("alert"), "parse error");
    await haveTexts(page.locator("mark"), ["]"]);
    await page.locator(".cm-lintRange-error, .cm-lintPoint-error").first().waitFor({ state: "attached" });
    await assertAccessible(page);

    await page.goto(`${node.pages}/${queryPath("quantile(2,vector(1))")}`);
    await shows(page.locator(".notice.warn"), "quantile value should be between 0 and 1");
    await button(page, "Format").click();
    await haveTexts(page.locator(".cm-content"), ["quantile(2, vector(1))"]);
    await page.getByLabel("Time", { exact: true }).fill("soon");
    await page.keyboard.press("Enter");
    await shows(page, "Enter a time");

    await remoteWrite(node, [
      { labels: { __name__: "mixed", kind: "number" }, value: 1 },
      { labels: { __name__: "mixed" }, value: { buckets: [1], sum: 1 } },
    ]);
    await page.goto(`${node.pages}/${queryPath("max(mixed)")}`);
    await shows(page.locator(".notice.info"), "ignored histogram");
  },
);

visit("a native histogram shows its buckets", {}, async (page) => {
  await remoteWrite(node, [{ labels: { __name__: "latency" }, value: { buckets: [1, 5, 2], sum: 14 } }]);
  await page.goto(`${node.pages}/${queryPath("latency")}`);
  await activate(page.locator("summary", { hasText: "count 8, sum 14" }));
  await haveTexts(page.locator("details td code"), ["(0.5, 1]", "1", "(1, 2]", "5", "(2, 4]", "2"]);
  await assertAccessible(page);
  await page.getByRole("tab", { name: "Graph" }).click();
  await shows(page, "Native histograms are drawn as their count.");
  await button(page, "Heatmap").click();
  await page.getByRole("img", { name: "Heatmap of 3 buckets" }).waitFor();
  await hasDrawn(page);
});

visit("an example opens a heatmap, which shows buckets and exemplars", {}, async (page) => {
  const bucket = (le: string) => ({ __name__: "wait_bucket", le });
  await remoteWrite(node, [
    { labels: bucket("1"), value: 2 },
    { labels: bucket("+Inf"), value: 9, exemplar: { traceId: "4bf92f35", value: 1.5 } },
  ]);
  await page.goto(`${node.pages}/query`);
  await shows(page, "A histogram as a heatmap");
  await assertAccessible(page);
  await page.getByText("A histogram as a heatmap").click();
  await haveTexts(page.locator(".cm-content"), ["sum by (le) (rate(wait_bucket[5m]))"]);
  await haveTexts(page.locator(".switch [aria-pressed=true]"), ["Heatmap"]);

  await page.goto(`${node.pages}/${queryPath("wait_bucket", { tab: "graph", display_mode: "heatmap" })}`);
  await hasDrawn(page);
  const { width, height } = (await page.locator(".u-over").boundingBox())!;
  await page.locator(".u-over").hover({ position: { x: width - 2, y: height / 8 } });
  await haveTexts(page.locator(".tooltip > :is(strong, code)"), ["7", "(1, +Inf]"]);
  await button(page, "Exemplars").click();
  await haveTexts(page.locator("td:is(:first-child, :last-child)"), ['trace_id="4bf92f35"', "1.5"]);
  assert.equal(await lineCount(page.locator("td .chips code")), 1);
  await assertAccessible(page);

  await page.goto(`${node.pages}/${queryPath("vector(1)", { tab: "graph", display_mode: "heatmap" })}`);
  await shows(page, "A heatmap needs histograms.");
});

visit("a large result is drawn in portions, sorted as a whole, and saved whole", {}, async (page) => {
  await remoteWrite(
    node,
    Array.from({ length: 3000 }, (_, i) => ({ labels: { __name__: "many", i: String(i) }, value: i })),
  );
  await page.goto(`${node.pages}/${queryPath("many")}`);
  await shows(page, "Not shown: 2,800 of 3,000 series.");
  await button(page, "Show 200 more").click();
  await shows(page, "Not shown: 2,600 of 3,000 series.");
  assert.equal(await page.locator("tbody tr").count(), 400);
  await page.locator("th.number button").click();
  await haveTexts(page.locator("tbody tr:first-child td"), ['many{i="2999"}', "2999"]);
  assert.equal((await downloadCsv(page)).trimEnd().split("\r\n").length, 3001);
  await page.getByRole("tab", { name: "Graph" }).click();
  await shows(page, "Not shown: 2,900 of 3,000 series.");
});

visit("a running query is listed with its dashboard, canceled, and then counted", {}, async (page) => {
  await page.goto(`${node.pages}/queries?search=overview`);
  await shows(page, "No query is running.");
  const headers = { "X-Dashboard-Uid": "overview", "X-Panel-Id": "7" };
  const running = node.fetch(`api/v1/query?query=${encodeURIComponent(ENDLESS)}`, { headers });
  const active = card(page, "Active queries");
  await haveTexts(active.locator("td:nth-child(-n+4)"), [ENDLESS, "overview", "7", "instant"]);
  await button(active, "Cancel").click();
  assert.equal((await (await running).json()).errorType, "canceled");
  await shows(page, "No query is running.");
  await shows(card(page, "Slow queries").getByRole("table"), /canceled/);
  await assertAccessible(page);
  await button(page, "By dashboard").click();
  await haveTexts(card(page, "Top queries").locator("td:nth-child(-n+3)"), ["overview", "1", "1"]);
});

visit("a query of a served dashboard is listed and found under its title", {}, async (page) => {
  await node.ask("api/v1/query?query=40%2B2", { headers: { "X-Dashboard-Uid": "app-dependencies" } });
  await page.goto(`${node.pages}/queries?search=Dependencies&by=dashboard`);
  await haveTexts(card(page, "Top queries").locator("td:first-child"), ["Dependencies"]);
});

visit("Stop ends a query in the node, too", {}, async (page) => {
  const runs = (count: number) =>
    eventually(async () => {
      const active: { query: string }[] = await node.ask("api/v1/status/active_queries");
      assert.equal(active.filter(({ query }) => query === ENDLESS).length, count);
    });
  await page.goto(`${node.pages}/${queryPath(ENDLESS)}`);
  await runs(1);
  await button(page, "Stop").click();
  await shows(page, "The query was stopped.");
  await runs(0);
});

visit(
  "the SQL tab shows text as text, reports errors and truncation, and keeps the expression",
  { failures: /status of 400.*sql/ },
  async (page) => {
    const note = "=<img src=x>";
    await remoteWrite(node, [{ labels: { __name__: "sql_notes", note }, value: 3 }]);
    await page.goto(`${node.pages}/${queryPath("sql_notes")}`);
    await activate(page.getByRole("tab", { name: "SQL" }));
    await page.getByRole("button", { name: "Your expression" }).click();
    await shows(page, "1 row in");
    const run = async (sql: string) => {
      await page.getByLabel("SQL query").fill(sql);
      await page.keyboard.press("Enter");
    };
    await run("SELECT note, value, histogram, 9007199254740993 AS big FROM sql_notes");
    await page.reload();
    await haveTexts(page.locator("td"), [note, "3", "NULL", "9007199254740993"]);
    assert.equal((await downloadCsv(page)).split("\r\n")[1], `"'${note}",3,"",9007199254740993`);
    await assertAccessible(page);

    await run("SELECT * FROM range(20000)");
    await shows(page, "results truncated due to limit");
    assert.equal(await button(page, "Download CSV").count(), 0);
    await run("DROP TABLE sql_notes");
    await haveTexts(page.locator(".error-id"), ["err-varve-sql-read-only"]);
    await haveTexts(page.locator("td"), []);
    await page.getByRole("tab", { name: "Table" }).click();
    await haveTexts(page.locator(".cm-content"), ["sql_notes"]);

    await page.goto(`${node.pages}/queries?search=9007199254740993`);
    await activate(page.getByRole("link", { name: "SELECT note" }).first());
    await shows(page, "1 row in");
  },
);
