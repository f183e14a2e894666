// Rules, alerts, silences and targets on one node whose labels, names and annotations look like HTML and formulas.

import assert from "node:assert/strict";
import { before } from "node:test";
import type { Page } from "playwright-core";
import {
  activate,
  assertAccessible,
  button,
  card,
  downloadCsv,
  hasLoaded,
  haveTexts,
  queryPath,
  shows,
  visit,
} from "../rig/browser";
import { eventually } from "../rig/eventually";
import { remoteWrite } from "../rig/remote_write";
import { freeAddress, Varve } from "../rig/varve";

const ODD = `=cmd|' /C calc'!A0 <img src=x onerror=alert(1)><u>"a",\nb</u>`;
const QUOTED = JSON.stringify(ODD);
const RULE = `<u>Odd</u> "rule"`;
const RUNBOOK = "https://runbooks.example/odd?a=1";

const RULES = {
  groups: [
    {
      name: "<u>group</u>",
      rules: [
        {
          alert: RULE,
          expr: "vector(1)",
          labels: { odd: ODD },
          annotations: { summary: ODD, runbook: `See ${RUNBOOK}.`, script: "javascript:alert(1)" },
        },
        { alert: "Later", expr: "vector(1)", for: "1d" },
        { record: "broken", expr: 'vector(1) + on () (vector(1) or label_replace(vector(1), "a", "b", "", ""))' },
      ],
    },
  ],
};

let node: Varve;

before(async () => {
  const job = {
    job_name: "<u>job</u>",
    static_configs: [
      { targets: [await freeAddress()], labels: { odd: ODD, stage: "live" } },
      { targets: [await freeAddress()], labels: { stage: "test" } },
    ],
    relabel_configs: [
      { source_labels: ["stage"], target_label: "tier", replacement: "is-$1" },
      { source_labels: ["stage"], regex: "test", action: "drop" },
      { regex: "stage", action: "labeldrop" },
    ],
  };
  node = await Varve.run(["--config.file=prometheus.yml", "--alertmanager.config-file=alertmanager.yml"], {
    "prometheus.yml": {
      global: { scrape_interval: "1s", evaluation_interval: "1s" },
      rule_files: ["rules.yml"],
      scrape_configs: [job],
    },
    "rules.yml": RULES,
    "alertmanager.yml": { route: { receiver: "team.a", group_by: ["alertname"] }, receivers: [{ name: "team.a" }] },
  });
  await eventually(async () => assert.equal((await node.ask("api/v2/alerts")).length, 1));
});

async function assertOnlyText(page: Page): Promise<void> {
  await hasLoaded(page);
  assert.equal(await page.locator("main :is(img, u), a[href^=javascript]").count(), 0);
}

visit("odd labels stay text in the table, the graph, the editor, the cardinality and CSV", {}, async (page) => {
  await remoteWrite(node, [{ labels: { __name__: "odd", "<u>name</u>": ODD }, value: -1 }]);
  const series = `odd{"<u>name</u>"=${QUOTED}}`;
  await page.goto(`${node.pages}/${queryPath(series)}`);
  await haveTexts(page.locator("td"), [series, "-1"]);
  await haveTexts(page.locator(".cm-content"), [series]);
  await assertOnlyText(page);
  const cell = `"'${ODD.replaceAll('"', '""')}"`;
  const csv = (await downloadCsv(page)).replace(/"\d{4}-[^"]+Z"/, "TIME");
  assert.equal(csv, `"<u>name</u>","__name__","timestamp","value"\r\n${cell},"odd",TIME,-1\r\n`);
  await page.getByRole("tab", { name: "Graph" }).click();
  await haveTexts(page.locator(".legend .series"), [series]);
  await assertOnlyText(page);

  await page.goto(`${node.pages}/cardinality?selector=odd`);
  await activate(page.getByRole("link", { name: "<u>name</u>" }));
  await shows(card(page, "Values of"), QUOTED);
  await assertOnlyText(page);
  assert.equal(await downloadCsv(page, card(page, "Values of")), `"Value","Series"\r\n${cell},1\r\n`);
});

visit("the cardinality page shows unused metrics and labels, and their readers", {}, async (page) => {
  await remoteWrite(
    node,
    ["a", "b"].map((id) => ({ labels: { __name__: "sized", "<u>name</u>": id }, value: 1 })),
  );
  const cells = card(page, "Metrics with").locator("td:nth-child(4), td:nth-child(5)");
  await page.goto(`${node.pages}/cardinality?selector=sized`);
  await haveTexts(cells, ["(not read)", "0 of 2"]);
  await shows(page, "less than a week");
  await node.ask("api/v1/query?query=sum(sized)", { headers: { "X-Dashboard-Uid": "shop" } });
  await page.reload();
  await haveTexts(cells, ["<u>name</u>", "1 of 2"]);
  await shows(page, "dashboard shop");
  await assertOnlyText(page);
});

visit(
  "odd rules and annotations stay text, and only a web address is a link",
  { viewport: { width: 360, height: 700 } },
  async (page) => {
    await page.goto(`${node.pages}/alerts`);
    await haveTexts(page.locator(".fold > :is(.text, .badge)"), [RULE, "firing", "Later", "pending"]);
    await haveTexts(page.locator(".entry dd"), [`See ${RUNBOOK}.`, "javascript:alert(1)", ODD]);
    assert.deepEqual(
      await page.locator(".entry dd a").evaluateAll((links) => links.map((it) => it.getAttribute("href"))),
      [RUNBOOK],
    );
    await assertOnlyText(page);
    await assertAccessible(page);

    await page.goto(`${node.pages}/rules`);
    await haveTexts(page.locator("td strong"), [RULE, "Later", "broken"]);
    await assertOnlyText(page);
    await button(page, "Failing").click();
    await haveTexts(page.locator("td strong"), ["broken"]);
    await shows(page, "duplicate series");
  },
);

visit("an alert is silenced, and the silence is edited and expired", {}, async (page) => {
  const silences = async () => (await node.ask("api/v2/silences")).map((it: any) => [it.status.state, it.comment]);
  await page.goto(`${node.pages}/alerts`);
  await activate(page.getByRole("link", { name: "Silence", exact: true }));
  await shows(page, "The matchers select 1 alert now.");
  await page.getByLabel("Created by").fill("<u>anna</u>");
  await page.getByLabel("Comment").fill(ODD);
  await page.getByLabel("Duration").fill("long");
  await button(page, "Create").click();
  await shows(page.getByRole("alert"), "Enter a duration");
  await assertAccessible(page);
  await page.getByLabel("Duration").fill("3h");
  await button(page, "Create").click();
  await haveTexts(page.locator(".entry dd"), ["<u>anna</u>", ODD]);
  await assertOnlyText(page);
  await assertAccessible(page);

  await page.getByRole("link", { name: "Show alerts" }).click();
  await page.getByRole("link", { name: "silenced" }).click();
  await page.goto(`${node.pages}/alerts`);
  await activate(page.getByRole("link", { name: "silenced" }));
  await activate(page.getByRole("link", { name: "Edit" }));
  await page.getByLabel("Comment").fill("known");
  await button(page, "Save").click();
  await haveTexts(page.locator(".entry dd"), ["<u>anna</u>", "known"]);

  await button(page, "Expire").click();
  await assertAccessible(page);
  await button(page, "Cancel").click();
  assert.deepEqual(await silences(), [["active", "known"]]);
  await button(page, "Expire").click();
  await button(page.getByRole("dialog"), "Expire").click();
  await shows(page, "No silence matches.");
  assert.deepEqual(await silences(), [["expired", "known"]]);
});

visit("the links of notifications open the alerts of a receiver, and a new silence", {}, async (page) => {
  await page.goto(`${node.pages}/#/alerts?receiver=team%5C.a`);
  await shows(card(page, "team.a"), `odd=${QUOTED}`);
  await assertOnlyText(page);
  await assertAccessible(page);
  await page.goto(`${node.pages}/#/alerts?receiver=other`);
  await shows(page, "No alert matches.");
  await page.goto(`${node.pages}/#/silences/new?filter=%7Balertname%3D%22Later%22%7D`);
  assert.equal(await page.getByLabel("Matchers").inputValue(), '{alertname="Later"}');

  const [{ generatorURL }] = await node.ask("api/v2/alerts");
  await page.goto(`${node.pages}/graph${new URL(generatorURL).search}`);
  await haveTexts(page.locator("td"), ["{}", "1"]);
});

visit("relabel steps show what each rule does, and which one drops a target", {}, async (page) => {
  await page.goto(`${node.pages}/targets?state=down`);
  await shows(card(page, "<u>job</u>"), `odd=${QUOTED}`);
  await shows(page, "0 of 1 up");
  await button(page, "Steps").click();
  await haveTexts(page.locator("dialog .entry h3"), ["Rule 1: replace", "Rule 2: drop", "Rule 3: labeldrop"]);
  await haveTexts(page.locator(".change"), ['+ tier="is-live"', '− stage="live"']);
  await assertOnlyText(page);
  await assertAccessible(page);
  await button(page, "Close").click();

  await button(page, "Dropped").click();
  await shows(page, "1 dropped");
  await button(page, "Steps").click();
  await haveTexts(page.locator("dialog .entry h3"), ["Rule 1: replace", "Rule 2: drop"]);
  await shows(page.locator("dialog .entry").last(), "drops the target");
});

visit("an alert that keep_firing_for keeps has a badge", {}, async (page) => {
  const rule = { alert: "Full", expr: "full == 1", keep_firing_for: "1h" };
  const node = await Varve.run(["--config.file=prometheus.yml"], {
    "prometheus.yml": { rule_files: ["rules.yml"] },
    "rules.yml": { groups: [{ name: "disks", interval: "1s", rules: [rule] }] },
  });
  const badges = page.locator(".fold > .badge");
  await remoteWrite(node, [{ labels: { __name__: "full" }, value: 1 }]);
  await page.goto(`${node.pages}/alerts`);
  await haveTexts(badges, ["firing"]);
  await remoteWrite(node, [{ labels: { __name__: "full" }, value: 0 }]);
  await haveTexts(badges, ["firing", "kept"]);
  await shows(page, "kept by keep_firing_for");
});
