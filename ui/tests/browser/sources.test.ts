// The sources page of a node that reads two others, one of which is then killed.

import assert from "node:assert/strict";
import { assertAccessible, button, card, haveTexts, queryPath, shows, visit } from "../rig/browser";
import { remoteWrite } from "../rig/remote_write";
import { freeAddress, Varve } from "../rig/varve";

visit("a source is up, then down with its error", {}, async (page) => {
  const [us, old] = await Promise.all([Varve.run([]), Varve.run([])]);
  const urls = (varve: Varve) => [`http://${varve.address}`];
  const sources = [
    { name: "us-east", type: "varve", urls: urls(us), labels: { region: "<b>us</b>" }, optional: true },
    { name: "history", type: "query_api", urls: urls(old), match: '{job="api"}', until: "2020-01-02T12:00:00Z" },
  ];
  const eu = await Varve.run(["--config.file=varve.yml"], {
    "varve.yml": { query: { labels: { region: "eu" }, sources } },
  });
  const badges = card(page, "us-east").locator(".card-head .badge");

  await page.goto(`${us.pages}/sources`);
  await shows(page, "Queries read only this cluster.");

  await page.goto(`${eu.pages}/sources`);
  await shows(card(page, "This cluster"), 'region="eu"');
  await shows(card(page, "us-east"), 'region="<b>us</b>"');
  await shows(card(page, "history"), '{job="api"}');
  await shows(card(page, "history"), "2020-01-0");

  await eu.ask("api/v1/query?query=up");
  await page.goto(`${eu.pages}/sources?search=east`);
  await haveTexts(badges, ["varve", "optional", "up"]);
  await haveTexts(page.locator(".card h2"), ["This cluster", "us-east"]);

  await remoteWrite(
    us,
    ["a", "b"].map((room) => ({ labels: { __name__: "remote_only", room }, value: 1 })),
  );
  await page.goto(`${eu.pages}/explore?metric=remote_only`);
  await haveTexts(card(page, "Labels with the most values").locator("td"), ["room", "2", "region", "1"]);
  await page.getByRole("img", { name: "Average of remote_only" }).waitFor();
  const usage = await (await fetch(`${us.pages}/api/v1/status/metric_names_stats?le=0`)).text();
  assert.match(usage, /remote_only/, "exploring a metric does not count as using it");

  await us.kill();
  const requested: string[] = [];
  page.on("request", (request) => requested.push(request.url()));
  await page.goto(`${eu.pages}/${queryPath("up")}`);
  await shows(page, 'source "us-east"');
  assert.ok(!requested.some((url) => url.endsWith("/values?limit=1")));
  await page.goto(`${eu.pages}/sources?state=failing`);
  await haveTexts(badges, ["varve", "optional", "down"]);
  await haveTexts(page.locator(".card h2"), ["This cluster", "us-east"]);
  await shows(page.locator("table"), (await eu.ask("api/v1/status/sources")).sources[0].endpoints[0].lastError);
  await assertAccessible(page);
  await page.emulateMedia({ colorScheme: "dark" });
  await page.setViewportSize({ width: 360, height: 800 });
  await assertAccessible(page);
});

visit("alerts, rules and targets of a source appear on request, as text", {}, async (page) => {
  const annotations = { runbook: "<b>see</b> http://127.0.0.1:1/runbook" };
  const us = await Varve.run(["--config.file=varve.yml"], {
    "varve.yml": {
      rule_files: ["rules.yml"],
      scrape_configs: [{ job_name: "remote", static_configs: [{ targets: [await freeAddress()] }] }],
    },
    "rules.yml": {
      groups: [{ name: "g", interval: "1s", rules: [{ alert: "Remote", expr: "vector(1)", annotations }] }],
    },
  });
  const sources = [{ name: "us", type: "varve", urls: [`http://${us.address}`], labels: { region: "us" } }];
  const eu = await Varve.run(["--config.file=varve.yml"], {
    "varve.yml": { query: { labels: { region: "eu" }, sources } },
  });

  for (const [path, empty, text] of [
    ["rules", "There are no rules.", "Remote"],
    ["targets", "No scrape job is loaded.", 'job="remote"'],
    ["alerts", "There are no alerting rules.", "<b>see</b>"],
  ] as const) {
    await page.goto(`${eu.pages}/${path}`);
    await shows(page, empty);
    await button(page, "All sources").click();
    for (const shown of [text, 'region="us"', "source us"]) await shows(page, shown);
    await haveTexts(page.locator("main a[target=_blank], main a.button"), []);
  }
  await assertAccessible(page);
});
