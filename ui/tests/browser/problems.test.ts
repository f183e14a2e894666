// A misconfigured node, seen through a standalone querier: the banner, jobs without targets, and silences.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { before } from "node:test";
import type { Page } from "playwright-core";
import {
  activate,
  assertAccessible,
  button,
  hasLoaded,
  haveTexts,
  queryPath,
  screenshot,
  shows,
  visit,
} from "../rig/browser";
import { eventually } from "../rig/eventually";
import { remoteWrite } from "../rig/remote_write";
import { BINARY, freeAddress, Varve } from "../rig/varve";

const PASSWORD = "only for these tests";
const RIGHTS = { anna: ["read", "rules", "admin", "cluster"], reader: ["read"] };
const PAGES = "query explore cardinality queries alerts silences rules targets cluster sources archive status";

const as = (username: string) => ({ httpCredentials: { username, password: PASSWORD }, failures: /status of 40[13]/ });
const banner = (page: Page) => page.getByRole("region", { name: "Problems" });
const pools = (page: Page) => page.locator(".fold > .text");

let node: Varve, querier: Varve;
let jobs: object[];

before(async () => {
  const password = execFileSync(BINARY, ["hash-password"], { input: PASSWORD, encoding: "utf8" }).trim();
  const logins = Object.entries(RIGHTS).map(([name, rights]) => ({ name, password, rights }));
  const [peer, nobody] = [await freeAddress(), await freeAddress()];
  const static_configs = [{ targets: [nobody] }];
  jobs = [
    { job_name: "dropping", static_configs, relabel_configs: [{ action: "drop" }] },
    { job_name: "empty" },
    { job_name: "listed", static_configs },
    { job_name: "registry", http_sd_configs: [{ url: `http://${nobody}/targets` }] },
  ];
  const joining = [`--cluster.peers=${peer}`, "--insecure-internal"];
  const own = [`--cluster.listen-address=${peer}`, "--cluster.replication-factor=1", "--ingester.partitions=1"];
  node = await Varve.run([...joining, ...own, "--config.file=prometheus.yml", "--web.enable-lifecycle"], {
    "prometheus.yml": {
      global: { scrape_interval: "1s" },
      scrape_configs: [...jobs, { job_name: "typo", static_config: static_configs }],
    },
  });
  querier = await Varve.run([...joining, "--target=querier", "--web.logins.file=logins.yml"], {
    "logins.yml": { logins },
  });
});

async function assertAccessibleEverywhere(page: Page): Promise<void> {
  for (const colorScheme of ["light", "dark"] as const) {
    await page.emulateMedia({ colorScheme });
    for (const width of [390, 1280]) {
      await page.setViewportSize({ width, height: 800 });
      await assertAccessible(page);
    }
  }
}

visit("every page works, and shows the cause and the remedy of each problem", as("anna"), async (page) => {
  await page.goto(`${querier.pages}/kubernetes`);
  await shows(page, "set kubernetes_resources in the configuration file");
  await shows(banner(page), /static_config.*; correct and reload it/);
  await page.goto(`${querier.pages}/alerts`);
  await shows(page.locator(".card"), "VarveDiscoveryFailing");
  await shows(banner(page), "the service discovery of job registry has failed");
  await assertAccessibleEverywhere(page);
  for (const name of PAGES.split(" ")) {
    await page.locator(`nav a[href=${name}]`).click();
    await shows(page, /static_config.*; correct and reload it/);
    await hasLoaded(page);
    await haveTexts(page.locator(".error-id"), []);
  }
  const runbook = banner(page).locator("p", { hasText: "job registry" }).getByRole("link", { name: "Runbook" });
  const [path, anchor] = (await runbook.getAttribute("href"))!.split("#");
  assert((await (await node.fetch(path!)).text()).includes(`id="${anchor}"`));
  await banner(page).locator("summary").click();
  await page.locator("nav a[href=rules]").click();
  await runbook.waitFor({ state: "hidden" });
});

visit("an empty result is explained below the banner", as("anna"), async (page) => {
  await remoteWrite(node, [
    { labels: { __name__: "errors", job: "api", code: "500" }, value: 1 },
    { labels: { __name__: "requests", job: "api" }, value: 10 },
  ]);
  await page.goto(`${querier.pages}/${queryPath("errors / requests")}`);
  await shows(page, "They match with on (job)");
  await shows(banner(page), "static_config");
  await screenshot(page, "problems", node);
});

visit("a login without the permission cluster gets only the built-in alerts", as("reader"), async (page) => {
  await page.goto(`${querier.pages}/targets`);
  await shows(banner(page), "the service discovery of job registry has failed");
  await haveTexts(pools(page), ["dropping", "empty", "listed", "registry"]);
  await shows(page, "To see its errors, you need the cluster permission.");
  assert.doesNotMatch(await page.locator("main").innerText(), /static_config/);
});

visit("jobs without targets say why, and pools can be chosen and collapsed", as("anna"), async (page) => {
  await page.goto(`${querier.pages}/targets`);
  await haveTexts(pools(page), ["registry", "dropping", "empty", "listed"]);
  await shows(page.locator(".folds").getByRole("alert"), /refused/i);
  await shows(page, "Service discovery has found no targets.");
  await shows(page, "0 of 1 up");
  await assertAccessibleEverywhere(page);

  await button(page, "Collapse all").click();
  await haveTexts(page.locator(".folds .stack"), []);
  await page.getByRole("button", { name: "dropping" }).click();
  await page.getByRole("link", { name: "Show 1 dropped target" }).click();
  await shows(page.locator("td"), 'job="dropping"');
  await button(page, "Active").click();
  await page.getByLabel("Scrape pool").selectOption("listed");
  await haveTexts(pools(page), ["listed"]);
  await banner(page).getByRole("link", { name: "Show jobs" }).click();
  await haveTexts(pools(page), ["registry", "listed"]);
});

visit("a silence reaches the ruler, and hides the problem of its alert", as("anna"), async (page) => {
  await page.goto(`${querier.pages}/alerts`);
  await activate(page.getByRole("link", { name: "Silence", exact: true }));
  await shows(page, "The matchers select 1 alert now.");
  await page.getByLabel("Created by").fill("anna");
  await page.getByLabel("Comment").fill("known");
  await button(page, "Create").click();
  await haveTexts(page.locator(".entry dd"), ["anna", "known"]);
  assert.equal((await node.ask("api/v2/silences")).length, 1);
  await banner(page).getByText("job registry").waitFor({ state: "detached" });
  await button(page, "Expire").click();
  await button(page.getByRole("dialog"), "Expire").click();
  await shows(banner(page), "job registry");
});

visit("the banner goes when the configuration is corrected", as("anna"), async (page) => {
  await page.goto(`${querier.pages}/status`);
  await banner(page).waitFor();
  node.write("prometheus.yml", { scrape_configs: jobs.slice(0, -1) });
  await eventually(async () => assert((await node.fetch("-/reload", { method: "POST" })).ok));
  await banner(page).waitFor({ state: "detached" });
});
