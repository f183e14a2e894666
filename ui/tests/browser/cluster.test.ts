// The pages of a cluster of three processes, from its start to the loss of its quorum. Each test goes on where the one
// before it has ended. A partition has two replicas, so that a node can be drained.

import assert from "node:assert/strict";
import { before } from "node:test";
import type { Page } from "playwright-core";
import type { Overview } from "../../src/pages/cluster/overview";
import { assertAccessible, button, card, haveTexts, queryPath, shows, visit } from "../rig/browser";
import { eventually } from "../rig/eventually";
import { remoteWrite } from "../rig/remote_write";
import { freeAddress, Varve } from "../rig/varve";

/** What a browser logs about a node that is not ready, or not there. */
const UNAVAILABLE = /status of 503|net::ERR_/;

let first: Varve, second: Varve, third: Varve;
let joining: string[];

before(async () => {
  const peers = [await freeAddress(), await freeAddress(), await freeAddress()];
  joining = [`--cluster.peers=${peers.join(",")}`, "--insecure-internal"];
  const flags = [...joining, "--cluster.replication-factor=2", "--ingester.partitions=3", "--query.timeout=5s"];
  const prepare = (i: number) => Varve.prepare(["run", ...flags, `--cluster.listen-address=${peers[i]}`]);
  [first, second, third] = [await prepare(0), await prepare(1), await prepare(2)];
});

const overview = (): Promise<Overview> => first.ask("api/v1/status/cluster");

/** Gives an order, and returns what the dialog says against it. Like a user, it tries again during an election. */
async function order(page: Page, opener: string, verb: string): Promise<string> {
  await button(page, opener).click();
  const dialog = page.getByRole("dialog");
  const response = await eventually(async () => {
    const answered = page.waitForResponse(/api\/v1\/cluster\//);
    await button(dialog, verb).click();
    assert.notEqual((await answered).status(), 503);
    return answered;
  });
  if (!response.ok()) await shows(dialog, "The request was rejected.");
  const refusal = response.ok() ? "" : await dialog.getByRole("alert").innerText();
  if (refusal) await button(dialog, "Cancel").click();
  await dialog.waitFor({ state: "detached" });
  return refusal;
}

visit(
  "a node that starts says what it waits for, and the page goes on when it is ready",
  { failures: UNAVAILABLE },
  async (page) => {
    first.start();
    await eventually(async () => assert.equal((await first.fetch("-/ready")).status, 503));
    await page.goto(`${first.pages}/cluster`);
    await shows(card(page, "The node is starting"), /waiting for/);
    await assertAccessible(page);
    second.start();
    third.start();
    await shows(page, "The cluster is healthy.");
    await shows(page, "3 of 3");
    await remoteWrite(first, [{ labels: { __name__: "kept" }, value: 1 }]);
  },
);

visit("a process without a role says so", { failures: /status of 404/ }, async (page) => {
  const gateway = await Varve.run(["--target=gateway", ...joining]);
  await page.goto(`${gateway.pages}/${queryPath("kept")}`);
  await shows(page, "This process does not run the required role.");
  await page.getByRole("link", { name: "Status" }).click();
  await shows(card(page, "Flags"), "gateway");
  await gateway.kill();
});

visit("a leader is transferred once the user has confirmed it", { failures: /status of 503/ }, async (page) => {
  await page.goto(`${first.pages}/cluster`);
  // The first replica is the one that should lead, whoever has won the election.
  const { node } = await eventually(async () => {
    const { replicas } = (await overview()).partitions[0]!;
    assert.deepEqual(
      replicas.map(({ state }) => state),
      ["leads", "follows"],
    );
    return replicas[1]!;
  });
  assert.equal(await order(page, `Transfer partition 0 to node ${node}`, "Transfer"), "");
  await haveTexts(card(page, "Partitions").locator(`tbody tr:first-child td:nth-child(${2 + node}) .badge`), [
    "leader",
  ]);
});

visit(
  "a drain shows its progress, a second one is refused, and resume takes it back",
  { failures: /status of 503|status of 400.*drain/ },
  async (page) => {
    await page.goto(`${first.pages}/cluster`);
    // While the node that has to take the replicas is away, the drain cannot end before the test has seen it.
    const { nodes } = await overview();
    const idOf = async (varve: Varve): Promise<number> => (await varve.ask("api/v1/status/cluster")).node;
    const [drained, away] = [await idOf(second), await idOf(third)];
    await third.kill();
    await shows(page, `Node ${away} is unreachable.`);
    assert.equal(await order(page, `Drain node ${drained}`, "Drain"), "");
    await card(page, "Tasks").getByRole("progressbar").first().waitFor();
    await page.getByRole("button", { name: /tasks? running/ }).click();
    await page.getByRole("dialog").getByRole("progressbar").first().waitFor();
    await assertAccessible(page);
    await button(page, "Close").click();
    third.start();
    await shows(page, `Node ${drained} is drained`);

    assert.match(await order(page, `Drain node ${away}`, "Drain"), /cannot be drained/);
    assert.equal(await order(page, `Resume node ${drained}`, "Resume"), "");
    await haveTexts(
      card(page, "Nodes").locator(".badge"),
      nodes.map(() => "up"),
    );
  },
);

visit(
  "without a quorum the pages say so, and so they do when the node itself is gone",
  { failures: UNAVAILABLE },
  async (page) => {
    await page.goto(`${first.pages}/cluster`);
    await shows(page, "3 of 3");
    await Promise.all([second.kill(), third.kill()]);
    await shows(page.getByRole("alert"), "There is no quorum");
    await assertAccessible(page);
    await page.goto(`${first.pages}/${queryPath("kept")}`);
    await shows(page.getByRole("alert"), /has no leader|is unavailable/);

    await first.kill();
    await shows(page, "The node is unreachable.");
    first.start();
    second.start();
    third.start();
    await page.getByText("The node is unreachable.").waitFor({ state: "detached" });
    await eventually(() => first.ask("api/v1/query?query=kept"));
    await page.locator(".editor").click();
    await page.keyboard.press("Control+a");
    await page.keyboard.insertText("last_over_time(kept[1d])");
    await button(page, "Run").click();
    await haveTexts(page.locator("td"), ["kept", "1"]);
  },
);
