// The pages with logins, rights and tenants, below a route prefix.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { before } from "node:test";
import { assertAccessible, button, card, copyWith, haveTexts, queryPath, shows, visit } from "../rig/browser";
import { panel } from "../rig/dashboards";
import { eventually } from "../rig/eventually";
import { remoteWrite } from "../rig/remote_write";
import { BINARY, Varve } from "../rig/varve";

const PASSWORD = "only for these tests";
const RIGHTS = { anna: ["read", "write", "rules", "admin", "cluster"], reader: ["read"], leaver: ["read", "cluster"] };

const as = (username: string) => ({ httpCredentials: { username, password: PASSWORD } });
const basic = (name: string) => ({ Authorization: `Basic ${btoa(`${name}:${PASSWORD}`)}` });

let node: Varve;
let pages: string;
let logins: { name: string; password: string; rights: string[] }[];

before(async () => {
  const password = execFileSync(BINARY, ["hash-password"], { input: PASSWORD, encoding: "utf8" }).trim();
  logins = Object.entries(RIGHTS).map(([name, rights]) => ({ name, password, rights }));
  const flags = ["--web.logins.file=logins.yml", "--tenancy.enabled", "--web.route-prefix=/metrics-store"];
  node = await Varve.run(flags, { "logins.yml": { logins } });
  node.prefix = "/metrics-store";
  pages = node.pages + node.prefix;
  for (const [tenant, value] of [
    ["a", 1],
    ["b", 2],
  ] as const) {
    await remoteWrite(node, [{ labels: { __name__: "owned" }, value }], { ...basic("anna"), "X-Scope-OrgID": tenant });
  }
});

visit(
  "the tenant field decides whose samples are shown, and a link keeps the tenant",
  { ...as("anna"), failures: /status of 40[01]/, permissions: ["clipboard-read", "clipboard-write"] },
  async (page) => {
    const choose = async (tenant: string) => {
      await page.getByLabel("Tenant", { exact: true }).fill(tenant);
      await page.keyboard.press("Enter");
    };
    await page.goto(`${pages}/${queryPath("owned")}`);
    await shows(page, "Enter a tenant in the field at the top.");
    await choose("a");
    await haveTexts(page.locator("td"), ["owned", "1"]);
    await assertAccessible(page);
    const link = await copyWith(button(page, "Copy link"));
    await choose("b");
    await haveTexts(page.locator("td"), ["owned", "2"]);
    await page.goto(link);
    await haveTexts(page.locator("td"), ["owned", "1"]);
  },
);

visit(
  "a login that lacks a right is told so, and the rest works",
  { ...as("reader"), failures: /status of 40[013]/ },
  async (page) => {
    // It may not read the flags, so only the node's refusal shows that there are tenants.
    await page.goto(`${pages}/status`);
    await page.getByLabel("Tenant", { exact: true }).fill("a");
    await page.keyboard.press("Enter");
    await shows(card(page, "Flags"), "You do not have permission to do this.");
    await shows(card(page, "Build"), "Prometheus API version");
    await assertAccessible(page);

    await page.goto(`${pages}/silences?new=1&filter=a%3Db&comment=why`);
    await page.getByLabel("Created by").fill("reader");
    await button(page, "Create").click();
    await shows(page.locator("form"), "You do not have permission to do this.");
    await page.goto(`${pages}/${queryPath("owned")}`);
    await haveTexts(page.locator("td"), ["owned", "1"]);
  },
);

visit(
  "a page whose login is taken away says so, and goes on after a new login",
  { ...as("leaver"), failures: /status of 401/ },
  async (page) => {
    await page.goto(`${pages}/cluster?tenant=a`);
    await shows(page, "The cluster is healthy.");
    node.write("logins.yml", { logins: logins.filter(({ name }) => name !== "leaver") });
    await shows(page, "Your session has ended.");
    await shows(page, "1 of 1");
    await assertAccessible(page);

    node.write("logins.yml", { logins });
    await eventually(() => node.ask("api/v1/status/buildinfo", { headers: basic("leaver") }));
    await button(page, "Log in again").click();
    await shows(page, "The cluster is healthy.");
    assert.equal(await page.getByText("Your session has ended.").count(), 0);
  },
);

visit(
  "dashboard files need a login and no tenant, and panels show the tenant's samples",
  { ...as("reader"), failures: /status of 40[013]/ },
  async (page) => {
    for (const path of ["api/v1/dashboards", "api/v1/dashboards/cluster-overview"]) {
      assert.equal((await node.fetch(path)).status, 401);
      await node.ask(path, { headers: basic("reader") });
    }
    const up = { labels: { __name__: "up", job: "varve" }, value: 1 };
    await remoteWrite(node, [up], { ...basic("anna"), "X-Scope-OrgID": "monitoring" });
    await page.goto(`${pages}/dashboards?uid=cluster-overview&from=now-5m&tenant=monitoring`);
    await haveTexts(panel(page, "Nodes up").locator(".reading"), ["1"]);
    await page.getByLabel("Tenant", { exact: true }).fill("b");
    await page.keyboard.press("Enter");
    await shows(panel(page, "Nodes up"), "No data");
    await shows(page, 'This dashboard needs a job "varve" that scrapes the nodes.');
  },
);
