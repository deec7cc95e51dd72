// The page "Pub/Sub" with the cluster edition, at a config server that does not lead. The steps build on each other.

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { after, before, test } from "node:test";
import { promisify } from "node:util";

import { fill, findings, newPage, startBrowser } from "./browser.mjs";
import { killNode, startCluster, until } from "./cluster.mjs";

const MARKUP = "<img src=x onerror=\"document.title='taken over'\">";
/** Enough channels to have one in each shard. */
const CHANNELS = [..."abcdef"].map((letter) => `news.${letter}`);

let cluster, browser, admin, follower;

const cli = (...words) => promisify(execFile)("redis-cli", ["-p", String(cluster.port), ...words]);
const api = async (path) => (await admin.page.request.get(follower + path)).json();
const rows = (text) => admin.page.getByRole("table", { name: "Messages" }).getByRole("row").filter({ hasText: text });
const subscribed = () => admin.page.getByText("Subscribed to orders, news.*").waitFor();

before(async () => {
  cluster = await startCluster("--edition cluster --shards 2 --proxies 1 --config-servers 3".split(" "));
  browser = await startBrowser();
  admin = await newPage(browser);
  const { members } = await (await fetch(`${cluster.url}/v1/cluster`)).json();
  follower = `http://${members.find((member) => !member.leader).address}`;
  await admin.page.goto(cluster.link.replace(cluster.url, follower));
  await admin.page.getByRole("button", { name: "Not now" }).click();
});

after(async () => {
  await browser?.close();
  await cluster?.stop();
});

test("messages of all shards arrive once, and stay text", async () => {
  const { page } = admin;
  await page.goto(`${follower}/console/instances/default/pubsub`);
  await fill(page.locator("main"), { Channels: "orders", Patterns: "news.*" });
  await page.getByRole("button", { name: "Subscribe", exact: true }).click();
  await subscribed();
  for (const channel of [...CHANNELS, "other"]) await cli("PUBLISH", channel, "headline");
  await page.getByRole("textbox", { name: "Channel", exact: true }).fill("orders");
  await fill(page.locator("main"), { Message: MARKUP });
  await page.getByRole("button", { name: "Publish" }).click();
  await page.getByText(`${CHANNELS.length + 1} received`).waitFor();
  assert.deepEqual([await rows("headline").count(), await rows(MARKUP).count()], [CHANNELS.length, 1]);
  assert.deepEqual(await findings(page), []);
});

test("a failover is shown as a gap, and messages arrive again", async () => {
  const [{ master, nodes }] = (await api("/v1/instances/default")).shards;
  killNode(cluster, nodes.find((node) => node.id === master).pid);
  await rows("Messages may be missing").waitFor();
  await subscribed();
  await cli("PUBLISH", "orders", "after the failover");
  await rows("after the failover").waitFor();
});

test("a subscription that the leader no longer has is made again, with a notice", async () => {
  const { page } = admin;
  const polled = await page.waitForRequest(/\/subscriptions\//);
  const headers = { "x-pollux-csrf": (await api("/v1/session")).csrf, origin: follower };
  assert.ok((await page.request.delete(polled.url().split("?")[0], { headers })).ok());
  await rows("the subscription has expired").waitFor();
  await subscribed();
  await cli("PUBLISH", "orders", "after the renewal");
  await rows("after the renewal").waitFor();
});

test("messages that do not fit are counted", async () => {
  await admin.page.getByRole("button", { name: "Clear" }).click();
  await cli("EVAL", "for at = 1, 3000 do redis.call('PUBLISH', 'orders', at) end", "0");
  await admin.page.getByText("3,000 received, the newest").waitFor();
});

test("the subscription ends with its page", async () => {
  const { page, errors } = admin;
  const polled = await page.waitForRequest(/\/subscriptions\//);
  await page.getByRole("link", { name: "Overview" }).click();
  await until("the end of the subscription", async () => (await page.request.get(polled.url())).status() === 404);
  assert.deepEqual(errors, []);
});
