// The manual that a node serves: its sidebar and its search, which need no script.

import assert from "node:assert/strict";
import { before } from "node:test";
import { assertAccessible, haveTexts, shows, visit } from "../rig/browser";
import { Varve } from "../rig/varve";

let docs: string;

before(async () => {
  docs = `http://${(await Varve.run(["--web.route-prefix=/a"])).address}/a/docs`;
});

visit("the sidebar and the search lead to a section, without scripts", { javaScriptEnabled: false }, async (page) => {
  await page.goto(`${docs}/`);
  const sidebar = page.getByRole("navigation");
  await sidebar.getByText("Use", { exact: true }).click();
  await sidebar.getByRole("link", { name: "Web UI and dashboards" }).click();
  await haveTexts(sidebar.locator("[aria-current]"), ["Web UI and dashboards"]);
  await sidebar.getByRole("link", { name: "Run queries" }).click();
  await haveTexts(page.locator(":target"), ["Run queries"]);

  await page.getByRole("searchbox").fill("err-varve-no-such-path");
  await page.keyboard.press("Enter");
  await page.locator(".results a").first().click();
  await page.waitForURL(`${docs}/errors.md#err-varve-no-such-path`);
});

visit("a search stays text, and its results are accessible in both themes and on a phone", {}, async (page) => {
  const odd = '"><img src=x> {body}';
  await page.goto(`${docs}/?${new URLSearchParams({ search: odd })}`);
  await shows(page, "No section contains all of these words.");
  assert.equal(await page.getByRole("searchbox").inputValue(), odd);

  await page.goto(`${docs}/?search=retention`);
  await assertAccessible(page);
  await page.emulateMedia({ colorScheme: "dark" });
  await page.setViewportSize({ width: 390, height: 800 });
  await assertAccessible(page);
  await page.getByRole("link", { name: "Contents", exact: true }).click();
  await page.locator("nav:target").waitFor();
});

visit("a search for a topic has its page among the first results", {}, async (page) => {
  for (const [search, path] of [
    ["s3 retention", "operations/storage.md"],
    ["high availability", "operations/cluster.md"],
    ["single sign-on", "operations/security.md"],
    ["delete series", "operations/reduce.md"],
  ] as const) {
    await page.goto(`${docs}/?${new URLSearchParams({ search })}`);
    const links = (await page.locator(".results a").all()).slice(0, 5);
    const first = await Promise.all(links.map((link) => link.getAttribute("href")));
    assert(
      first.some((it) => it?.startsWith(path)),
      `${search}: ${first.join("; ")}`,
    );
  }
});
