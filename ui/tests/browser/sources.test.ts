// The sources page of a node that reads two others, one of which is then killed.

import assert from "node:assert/strict";
import { assertAccessible, card, haveTexts, queryPath, shows, visit } from "../rig/browser";
import { Varve } from "../rig/varve";

visit("a source is unknown, then up, then down with its error", {}, async (page) => {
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
  await haveTexts(badges, ["varve", "optional", "unknown"]);
  await shows(card(page, "This cluster"), 'region="eu"');
  await shows(card(page, "us-east"), 'region="<b>us</b>"');
  await shows(card(page, "history"), '{job="api"}');
  await shows(card(page, "history"), "2020-01-0");

  await eu.ask("api/v1/query?query=up");
  await page.goto(`${eu.pages}/sources?search=east`);
  await haveTexts(badges, ["varve", "optional", "up"]);
  await haveTexts(page.locator(".card h2"), ["This cluster", "us-east"]);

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
