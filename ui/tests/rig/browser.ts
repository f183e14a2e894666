// Chromium for the tests of one file. A visit fails if its console has an error, or if a request leaves its host.

import assert from "node:assert/strict";
import { existsSync, readFileSync } from "node:fs";
import { delimiter, join } from "node:path";
import { after, test, type TestContext } from "node:test";
import axe from "axe-core";
import { type Browser, type BrowserContextOptions, chromium, type Locator, type Page } from "playwright-core";
import { eventually, PATIENCE_MS } from "./eventually";
import { Varve } from "./varve";

const FLAGS = [
  "--disable-quic",
  "--no-first-run",
  "--disable-background-networking",
  "--disable-component-update",
  "--disable-sync",
];

let browser: Promise<Browser> | undefined;

after(async () => {
  await Varve.endAll();
  await (await browser)?.close();
});

/** The first of these programs that is on the PATH. */
export function findProgram(...names: string[]): string | undefined {
  const folders = (process.env.PATH ?? "").split(delimiter);
  return names.flatMap((name) => folders.map((it) => join(it, name))).find(existsSync);
}

function findChromium(): string {
  const path = process.env.CHROMIUM ?? findProgram("chromium", "chromium-browser", "google-chrome");
  return path ?? assert.fail("install chromium, or name it in CHROMIUM");
}

interface Visit extends BrowserContextOptions {
  /** The browser itself logs each request that fails. These are the ones that the test brings about. */
  failures?: RegExp;
}

/** A test with a page in a new profile. */
export function visit(
  name: string,
  { failures, ...options }: Visit,
  body: (page: Page, t: TestContext) => Promise<void>,
): void {
  test(name, async (t) => {
    browser ??= chromium.launch({ executablePath: findChromium(), args: FLAGS, timeout: PATIENCE_MS });
    const context = await (await browser).newContext({ viewport: { width: 1280, height: 800 }, ...options });
    context.setDefaultTimeout(PATIENCE_MS);
    const problems: string[] = [];
    context.on("weberror", (error) => problems.push(String(error.error().stack)));
    context.on("dialog", (dialog) => (problems.push(`a script has run: ${dialog.message()}`), dialog.dismiss()));
    context.on("console", (message) => {
      const text = `${message.text()} ${message.location().url}`;
      const isExpected = text.startsWith("Failed to load resource") && failures?.test(text);
      if (message.type() === "error" && !isExpected) problems.push(text);
    });
    context.on("request", (request) => {
      const isOwn =
        request.isNavigationRequest() || new URL(request.url()).origin === new URL(request.frame().url()).origin;
      if (!isOwn) problems.push(`a request has left the host: ${request.url()}`);
    });
    const page = await context.newPage();
    try {
      await body(page, t);
      assert.deepEqual(problems, []);
    } catch (error) {
      t.diagnostic(
        `${page.url()} shows:\n${(await page.locator("body").innerText()).slice(0, 3000)}\n${problems.join("\n")}`,
      );
      throw error;
    } finally {
      await context.close();
    }
  });
}

export function button(within: Page | Locator, name: string): Locator {
  return within.getByRole("button", { name, exact: true });
}

export function card(page: Page, title: string): Locator {
  return page.locator(".card", { has: page.getByRole("heading", { name: title }) });
}

/**
 * Activates a link or a button with the Enter key, on a page that may still be loading. A click would be lost if a
 * response moved the element between mouse down and mouse up. Unlike a click, this does not wait for it to be enabled.
 */
export async function activate(element: Locator): Promise<void> {
  await element.press("Enter");
}

/** Waits until something visible has the text. */
export async function shows(within: Page | Locator, text: string | RegExp): Promise<void> {
  await within.getByText(text).filter({ visible: true }).first().waitFor();
}

/** Waits until the elements have just these texts. */
export async function haveTexts(elements: Locator, texts: string[]): Promise<void> {
  await eventually(async () => assert.deepEqual(await elements.allTextContents(), texts));
}

/** The number of lines over which the text of an element is wrapped. */
export function lineCount(element: Locator): Promise<number> {
  return element.evaluate((node) => {
    const range = document.createRange();
    range.selectNodeContents(node);
    return new Set([...range.getClientRects()].map(({ top }) => top)).size;
  });
}

export async function hasLoaded(page: Page): Promise<void> {
  await page.locator("h1").waitFor();
  await haveTexts(page.locator(".empty.loading"), []);
}

/** axe finds nothing, and nothing is wider than the window. */
export async function assertAccessible(page: Page): Promise<void> {
  if (!(await page.evaluate(() => "axe" in window))) await page.evaluate(axe.source);
  const found = await page.evaluate(async () => {
    const options: axe.RunOptions = { preload: false, resultTypes: ["violations"] };
    const { violations } = await (window as unknown as { axe: typeof axe }).axe.run(options);
    return violations.flatMap(({ id, nodes }) => nodes.map((node) => `${id}: ${node.html} ${node.failureSummary}`));
  });
  assert.deepEqual(found, []);
  await eventually(async () => {
    const excess = await page.evaluate(
      () => document.documentElement.scrollWidth - document.documentElement.clientWidth,
    );
    assert.equal(excess, 0, "the page scrolls sideways");
  });
}

/** Waits until the canvas of a graph has lines: pixels with a colour, where the grid and its labels are grey. */
export async function hasDrawn(within: Page | Locator): Promise<void> {
  const count = (canvas: HTMLCanvasElement) => {
    const { data } = canvas.getContext("2d")!.getImageData(0, 0, canvas.width, canvas.height);
    let coloured = 0;
    for (let i = 0; i < data.length; i += 4) {
      const [red, green, blue] = [data[i]!, data[i + 1]!, data[i + 2]!];
      if (data[i + 3]! > 128 && Math.max(red, green, blue) - Math.min(red, green, blue) > 80) coloured += 1;
    }
    return coloured;
  };
  await eventually(async () => assert((await within.locator("canvas").evaluate(count)) > 200, "the graph is empty"));
}

export async function downloadCsv(page: Page, within: Page | Locator = page): Promise<string> {
  const [download] = await Promise.all([page.waitForEvent("download"), button(within, "Download CSV").click()]);
  return readFileSync(await download.path(), "utf8");
}

/** Clicks a button, and returns what it copies. "Copied" is no signal: a busy machine can miss its two seconds. */
export async function copyWith(copyButton: Locator): Promise<string> {
  const page = copyButton.page();
  await page.evaluate(() => navigator.clipboard.writeText(""));
  await copyButton.click();
  return eventually(
    async () => (await page.evaluate(() => navigator.clipboard.readText())) || assert.fail("nothing was copied"),
  );
}

/** The forms of the requests to a route, as they are sent. */
export function formsTo(page: Page, route: string): Record<string, string>[] {
  const forms: Record<string, string>[] = [];
  page.on("request", (request) => request.url().endsWith(`api/v1/${route}`) && forms.push(request.postDataJSON()));
  return forms;
}

export function queryPath(expr: string, others: Record<string, string> = {}): string {
  const entries = Object.entries({ expr, ...others }).map(([key, value]) => [`g0.${key}`, value]);
  return `query?${new URLSearchParams(entries)}`;
}

/** Only with `npm run screenshots`. Hides the host name and the folder of `varve`. */
export async function screenshot(page: Page, name: string, varve: Varve): Promise<void> {
  const folder = process.env.VARVE_SCREENSHOTS;
  if (folder) {
    const mask = [page.getByText(varve.folder), page.locator("dt:text-is('Host') + dd")];
    await page.screenshot({ path: `${folder}/${name}.png`, mask, maskColor: "#eee" });
  }
}
