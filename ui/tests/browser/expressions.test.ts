// Several expressions in one panel, their legend, Grafana's interval variables, and the operand tree of Explain.

import assert from "node:assert/strict";
import { before } from "node:test";
import {
  activate,
  assertAccessible,
  button,
  downloadCsv,
  hasDrawn,
  haveTexts,
  queryPath,
  shows,
  visit,
} from "../rig/browser";
import { remoteWrite } from "../rig/remote_write";
import { Varve } from "../rig/varve";

let node: Varve;

before(async () => {
  node = await Varve.run([]);
  await remoteWrite(node, [
    { labels: { __name__: "used", job: "api", disk: "a" }, value: 1, exemplar: { traceId: "4bf9", value: 1 } },
    { labels: { __name__: "used", job: "api", disk: "b" }, value: 2 },
    { labels: { __name__: "quota", job: "api" }, value: 10 },
    ...Array.from({ length: 120 }, (_, i) => ({ labels: { __name__: "many", i: String(i) }, value: i })),
  ]);
});

visit("an added expression shares the graph and the link, and the legend hides common labels", {}, async (page) => {
  await page.goto(`${node.pages}/${queryPath("used", { tab: "graph", range_input: "5m" })}`);
  await shows(page, 'Common labels: used{job="api"}');
  await button(page, "Add expression").click();
  await page.getByRole("group", { name: "Expression B" }).locator(".cm-content:focus").waitFor();
  await page.keyboard.type("quota\n");
  await page.waitForURL(/g0.expr=used&g0.expr=quota&/);
  await page.reload();
  await haveTexts(page.locator(".legend button"), ['{disk="a"}1', '{disk="b"}2', 'quota{job="api"}10']);
  await hasDrawn(page);
  assert.match(await downloadCsv(page), /^"?B"?,"?quota/m);
  await page.emulateMedia({ colorScheme: "dark" });
  await page.setViewportSize({ width: 360, height: 800 });
  await assertAccessible(page);

  await page.getByRole("tab", { name: "Table" }).click();
  await haveTexts(page.locator("h3, td.number"), ["Expression A", "1", "2", "Expression B", "10"]);
  await button(page, "Remove expression A").click();
  await haveTexts(page.locator(".cm-content, h3, td.number"), ["quota", "10"]);
  await page.goBack();
  await haveTexts(page.locator(".cm-content"), ["used", "quota"]);
});

visit(
  "a large, failed, empty or equal result does not hide the others",
  { failures: /status of 400/ },
  async (page) => {
    const others = ["sum(]", "missing", "", "used", "used"].map((expr) => `&g0.expr=${expr}`).join("");
    await page.goto(`${node.pages}/${queryPath("many", { tab: "graph", show_exemplars: "1" })}${others}`);
    await haveTexts(page.locator("h3, mark"), ["Expression B", "]", "Expression C"]);
    await shows(page, "The result is empty.");
    await shows(page, "Not shown: 24 of 124 series.");
    await haveTexts(page.locator("td .chips"), ['trace_id="4bf9"']);
    await page.getByRole("group", { name: "Legend F" }).getByRole("button").first().click();
    await page.getByRole("img", { name: "Graph of 1 series" }).waitFor();
  },
);

visit("Grafana's interval variables are evaluated, survive formatting, and are no lint error", {}, async (page) => {
  const expr = "max_over_time(quota[$__rate_interval])*${__range_s}";
  await page.goto(`${node.pages}/${queryPath(expr, { range_input: "1d" })}`);
  await haveTexts(page.locator("td.number"), ["864000"]);
  await shows(page, "$__rate_interval = 10m15s, ${__range_s} = 86400");
  await button(page, "Format").click();
  await haveTexts(page.locator(".cm-content"), [expr.replace("*", " * ")]);

  await page.locator(".cm-content").press("End");
  await page.keyboard.insertText(" + rate(quota)");
  await haveTexts(page.locator(".cm-lintRange-error, .cm-lintPoint-error"), ["quota"]);

  await page.goto(`${node.pages}/${queryPath("quota[${__range_s}s]")}`);
  await activate(button(page, "Format"));
  await shows(page, "it would lose a variable");
});

visit(
  "Explain shows the operands of any query, and the one that fails",
  { failures: /status of 422/ },
  async (page) => {
    const operands = page.locator(".operands li > p");
    await page.goto(`${node.pages}/${queryPath("sum(used) / scalar(quota)", { tab: "explain" })}`);
    await haveTexts(operands, [
      "1 series sum(used) / scalar(quota)",
      "1 series sum(used)",
      "2 series used",
      "scalar scalar(quota)",
      "1 series quota",
    ]);
    assert.doesNotMatch(await page.getByRole("tabpanel").innerText(), /#0| · /);
    await assertAccessible(page);

    await page.goto(`${node.pages}/${queryPath("quota / on (job) used", { tab: "explain" })}`);
    await haveTexts(operands, ["failed quota / on (job) used", "1 series quota", "2 series used"]);
    await shows(page.locator(".operands"), "duplicate series");
  },
);

visit("Explain shows the time of each call to a node, and the retry of a failed one", {}, async (page) => {
  const call = { node: 2, partitions: [0, 2], inline: false, seconds: 0.004, error: null };
  const failed = { ...call, node: 3, partitions: [1], seconds: 1.5, error: "err-varve-node-unreachable" };
  await page.route(/\/query_explain/, async (route) => {
    const json = await (await route.fetch()).json();
    json.data.stages[0].fragments[0].rounds = [
      { round: 1, plan: "NodeCallsExec: partitions=2", seconds: 1.5, calls: [call, failed] },
      { round: 2, plan: null, seconds: 0.004, calls: [{ ...call, partitions: [1], inline: true }] },
    ];
    await route.fulfill({ json });
  });
  await page.goto(`${node.pages}/${queryPath("sum(used)", { tab: "explain" })}`);
  const rows = [
    ["1", "2", "0, 2", "4ms", "ok"],
    ["1", "3", "1", "1.5s", failed.error],
    ["2", "2", "1", "4ms", "ok"],
  ];
  await haveTexts(page.getByRole("group", { name: "calls to nodes" }).locator("td:not(.wide)"), rows.flat());
  await assertAccessible(page);
  await page.getByText("Internal execution plan").click();
  await shows(page, "NodeCallsExec: partitions=2");
});

visit("$__rate_interval follows the measured scrape interval, and a note has only its words", {}, async (page) => {
  const nowMs = Date.now();
  const scrapes = Array.from({ length: 10 }, (_, i) => ({ value: i, atMs: nowMs - (10 - i) * 60_000 }));
  await remoteWrite(
    node,
    scrapes.map((it) => ({ ...it, labels: { __name__: "up", job: "slow" } })),
  );
  await page.goto(`${node.pages}/${queryPath("rate(up[$__rate_interval])")}`);
  await shows(page, "$__rate_interval = 4m");
  await shows(page, "1 series in");
  await shows(page, /^Info: metric might not be a counter.*"up"$/);
});
