// The Kubernetes page of a node that reads the operator's objects from a stand-in API server.

import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { activate, assertAccessible, card, hasLoaded, haveTexts, shows, visit } from "../rig/browser";
import { Varve } from "../rig/varve";

const object = (name: string, spec: object) => ({ metadata: { namespace: "shop", name, uid: name }, spec });
const monitor = (name: string, endpoint: object) => object(name, { selector: {}, podMetricsEndpoints: [endpoint] });

const LISTS: Record<string, object[]> = {
  podmonitors: [monitor("api", { port: "web" }), monitor("broken", { port: "web", interval: "often" })],
  scrapeconfigs: [object("static", {})],
};

const REFUSAL = "probes is <b>forbidden</b>";

function apiServer() {
  return createServer((request, response) => {
    const url = new URL(request.url!, "http://localhost");
    const plural = url.pathname.split("/").pop()!;
    if (plural === "probes") response.writeHead(403).end(JSON.stringify({ message: REFUSAL }));
    else if (plural === "servicemonitors") response.writeHead(404).end("{}");
    else if (url.searchParams.has("watch")) response.flushHeaders();
    else response.end(JSON.stringify({ metadata: { resourceVersion: "1" }, items: LISTS[plural] ?? [] }));
  }).listen(0, "127.0.0.1");
}

visit("objects without effect and kinds that cannot be listed come first, with their reasons", {}, async (page, t) => {
  const server = apiServer();
  t.after(() => server.close().closeAllConnections());
  await once(server, "listening");
  const api_server = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  const [plain, node] = await Promise.all([
    Varve.run([]),
    Varve.run(["--config.file=varve.yml"], { "varve.yml": { kubernetes_resources: { api_server } } }),
  ]);
  const link = page.getByRole("link", { name: "Kubernetes resources" });

  await page.goto(`${plain.pages}/kubernetes`);
  await shows(page, "set kubernetes_resources in the configuration file");
  await page.locator("nav a[href=targets]").click();
  await hasLoaded(page);
  assert.equal(await page.locator("a[href=kubernetes]").count(), 0);

  await page.goto(`${node.pages}/targets`);
  await activate(link);
  const [kinds, objects] = [card(page, "Kinds with problems"), card(page, "Objects")];
  await haveTexts(objects.locator("td code"), ["shop/broken", "shop/static", "shop/api"]);
  await haveTexts(objects.locator(".badge"), ["invalid", "unsupported", "active"]);
  await shows(objects, "spec.podMetricsEndpoints[0].interval");
  await haveTexts(kinds.locator(".badge"), ["not installed", "forbidden"]);
  await shows(kinds, REFUSAL);
  await assertAccessible(page);

  await page.goto(`${node.pages}/rules`);
  await shows(page, "2 objects are not in effect. Cannot list Probe.");
  await page.goto(`${node.pages}/kubernetes?show=problems&search=podmonitor`);
  await haveTexts(objects.locator("td code"), ["shop/broken"]);
  await page.emulateMedia({ colorScheme: "dark" });
  await page.setViewportSize({ width: 360, height: 800 });
  await assertAccessible(page);
});
