// One day of somebody who operates Pollux with the console: from the link that `pollux up` prints to a restore.
// The steps build on each other. tests/console/run starts them.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";

import { fill, findings, newPage, startBrowser } from "./browser.mjs";
import { freePort, killNode, startCluster, startReverseProxy, until } from "./cluster.mjs";

const PASSWORD = "a long password";
/** Nobody has tidied this up before it was stored. */
const MARKUP = "<img src=x onerror=\"document.title='taken over'\"><b>bold</b>";
const INSTANCE = "shop";
/** Of a key and of its field. It takes several lines on every screen. */
const LONG_NAME = "long".repeat(150);
const PAGES = [
  "",
  "new",
  "deleted",
  "upgrade",
  "cli-login",
  `instances/${INSTANCE}`,
  `instances/${INSTANCE}/connect`,
  `instances/${INSTANCE}/pubsub`,
  `instances/${INSTANCE}/logs`,
  `instances/${INSTANCE}/charts`,
  `instances/${INSTANCE}/data`,
  `instances/${INSTANCE}/data?key=greeting`,
  `instances/${INSTANCE}/data?key=${LONG_NAME}`,
  `instances/${INSTANCE}/data?key=orders`,
  `instances/${INSTANCE}/data?key=profile`,
  `instances/${INSTANCE}/indexes`,
  `instances/${INSTANCE}/commands`,
  ...["slow", "clients", "hot", "big", "prefixes"].map((view) => `instances/${INSTANCE}/usage?view=${view}`),
  `instances/${INSTANCE}/alarms`,
  `instances/${INSTANCE}/backups`,
  `instances/${INSTANCE}/regions`,
  "instances/default/regions",
  `instances/${INSTANCE}/migration`,
  `instances/${INSTANCE}/access`,
  `instances/${INSTANCE}/settings`,
  ...["alarms", "operations", "events", "hosts", "hosts/local", "people", "audit", "settings", "account", "nothing"],
];

let cluster, secondRegion, browser, admin;
/** When the key `greeting` was there. */
let written = 0;

before(async () => {
  cluster = await startCluster();
  browser = await startBrowser();
  admin = await newPage(browser);
});

after(async () => {
  await browser?.close();
  await cluster?.stop();
  await secondRegion?.stop();
});

const go = (page, path) => page.goto(`${cluster.url}/console/${path}`);
const api = async (page, path) => {
  const response = await page.request.get(cluster.url + path);
  assert.equal(response.status(), 200, path);
  return response.json();
};
const instance = async (page, name = INSTANCE) =>
  (await api(page, "/v1/status")).instances.find((one) => one.name === name);
const dialog = (page) => page.getByRole("dialog");

/** Everything that a page asks for at first is there. */
async function settled(page) {
  await page.locator("main h1, main h2").first().waitFor();
  await until("the page to be complete", async () => (await page.locator(".loading").count()) === 0);
}

/** Sends a command as another client would. */
async function send(...words) {
  const { page } = admin;
  const { csrf } = await api(page, "/v1/session");
  const headers = { "x-pollux-csrf": csrf, origin: cluster.url };
  const data = { words: words.map((text) => ({ text })) };
  const response = await page.request.post(`${cluster.url}/v1/instances/${INSTANCE}/command`, { headers, data });
  const { reply } = await response.json();
  const plain = (one) => one.array?.map(plain) ?? one.bulk?.text ?? one.integer ?? one;
  return plain(reply);
}

/** The value of the chosen key is there. */
const shows = (page, text) => page.locator("pre.value", { hasText: text }).waitFor();

/** Adds a user, who signs in with the link in a browser of their own. */
async function newUser(name, role, instance = "") {
  const { page } = admin;
  await go(page, "people");
  await page.getByRole("button", { name: "Add a user…" }).click();
  await fill(dialog(page), { Name: name });
  await dialog(page)
    .getByRole("radio", { name: new RegExp(`^${role}`) })
    .check();
  await dialog(page).locator("input[name=instances]").fill(instance);
  await dialog(page).getByRole("button", { name: "Add", exact: true }).click();
  const link = await dialog(page).getByText("#sign-in=").innerText();
  await page.keyboard.press("Escape");
  const user = await newPage(browser);
  await user.page.goto(link);
  await user.page.getByRole("button", { name: "Not now" }).click();
  await user.page.getByRole("link", { name: INSTANCE, exact: true }).first().waitFor();
  return user;
}

/** Types a command, and returns what is replied to it. */
async function command(page, line) {
  const input = page.getByRole("combobox", { name: "Command" });
  await input.fill(line);
  await input.press("Enter");
  const entry = page.locator(".terminal .log li", { hasText: `> ${line}` }).last();
  return entry.locator(".reply").innerText();
}

test("the first person signs in with the printed link, and chooses a password", async () => {
  const { page } = admin;
  await page.goto(cluster.link);
  await fill(page.locator("form"), { "New password": PASSWORD, "The same again": PASSWORD });
  assert.ok(!page.url().includes("sign-in="), "the secret leaves the address");
  await page.getByRole("button", { name: "Save and go on" }).click();
  await page.getByRole("heading", { name: "Instances", exact: true }).waitFor();

  await page.getByRole("button", { name: "Sign out" }).click();
  const form = page.locator("form");
  await fill(form, { Name: "admin", Password: "a wrong password" });
  await page.getByRole("button", { name: "Sign in", exact: true }).click();
  await page.getByRole("alert").waitFor();
  await until("another attempt", async () => {
    await fill(form, { Name: "admin", Password: PASSWORD });
    const answered = page.waitForResponse((it) => it.url().endsWith("/v1/session") && it.request().method() === "POST");
    await page.getByRole("button", { name: "Sign in", exact: true }).click();
    const isSignedIn = (await answered).ok();
    if (!isSignedIn) await page.getByRole("alert").waitFor();
    return isSignedIn;
  });
  await page.getByRole("heading", { name: "Instances", exact: true }).waitFor();
});

test("an instance is created, and serves", async () => {
  const { page } = admin;
  await go(page, "");
  await page.getByRole("link", { name: "New instance" }).click();
  const port = await freePort(cluster.port + 1);
  await fill(page.locator("form"), { Name: INSTANCE, Port: String(port) });
  await page.getByRole("button", { name: "Create the instance" }).click();
  await page.getByRole("heading", { name: INSTANCE, exact: true }).waitFor();
  await until("a master and a replica in sync", async () => {
    const nodes = (await instance(page))?.shards[0].nodes ?? [];
    return nodes.length === 2 && nodes.every((node) => node.state === "in-sync");
  });
  await page.getByRole("row", { name: /master.*serves/ }).waitFor();
});

test("keys are written and found, and what they hold stays text", async () => {
  const { page } = admin;
  await go(page, `instances/${INSTANCE}/commands`);
  assert.equal(await command(page, "SET greeting hello"), "OK");
  for (let number = 0; number < 5; number += 1) assert.equal(await command(page, `SET user:${number} x`), "OK");
  assert.match(await command(page, "SADD"), /wrong number of arguments/i);

  await go(page, `instances/${INSTANCE}/data`);
  await page.getByRole("button", { name: "New key…" }).click();
  await fill(dialog(page), { Name: "note", Value: MARKUP });
  await dialog(page).getByRole("button", { name: "Create" }).click();
  await shows(page, MARKUP);
  assert.ok(!(await page.title()).includes("taken over"));

  const search = page.getByRole("searchbox", { name: /Keys that begin with/ });
  await search.fill("user:");
  await page.getByText("5 keys, scan complete").waitFor();
  await search.fill("greet");
  await page.getByRole("button", { name: /greeting/ }).click();
  await shows(page, "hello");
  written = Date.now();
});

test("keys are deleted by pattern, and that can be stopped", async () => {
  const { page } = admin;
  await go(page, `instances/${INSTANCE}/commands`);
  assert.equal(await command(page, "MSET old:1 x old:2 x"), "OK");
  const remove = async () => {
    await page.getByRole("button", { name: "Delete all…" }).click();
    await dialog(page).getByText("2 keys").waitFor();
    await dialog(page).getByRole("textbox").fill(INSTANCE);
    await dialog(page).getByRole("button", { name: "Delete them" }).click();
  };
  await go(page, `instances/${INSTANCE}/data?match=old:`);

  // The test plays a job that runs until it is stopped.
  const job = { id: 1, percent: 40, doing: "7 keys removed" };
  await page.route("**/keys/delete", (route) =>
    route.request().postDataJSON().dry_run ? route.continue() : route.fulfill({ status: 202, json: job }),
  );
  await page.route("**/v1/jobs/1", (route) => route.fulfill({ json: job }));
  await page.route("**/keys/delete/stop", (route) => {
    job.result = { failed: "7 keys were removed, then: admin has stopped it" };
    return route.fulfill({ contentType: "application/json", body: "null" });
  });
  await remove();
  await page.getByRole("button", { name: "Stop", exact: true }).click();
  await page.getByText("7 keys were removed").waitFor();
  await page.unrouteAll();

  await remove();
  await page.getByText("2 keys deleted").waitFor();
  await page.getByRole("button", { name: /old:1/ }).waitFor({ state: "detached" });
});

test("an edit changes what the page shows, and nothing else", async () => {
  const { page } = admin;
  const open = (key) => go(page, `instances/${INSTANCE}/data?key=${key}`);
  const button = (name) => page.locator(".value-panel").getByRole("button", { name, exact: true });
  const save = async (Value) => {
    await fill(dialog(page), { Value });
    await dialog(page).getByRole("button", { name: "Save" }).click();
  };
  const refused = () => dialog(page).getByText("no longer what this page shows").waitFor();
  const saved = () => dialog(page).waitFor({ state: "hidden" });

  await send("RPUSH", "queue", "a", "b", "c", "a");
  await open("queue");
  await button("Remove").nth(3).click();
  await page.getByText("3 of 3 shown").waitFor();
  assert.deepEqual(await send("LRANGE", "queue", "0", "-1"), ["a", "b", "c"]);
  await button("Change").nth(1).click();
  await send("LPOP", "queue");
  await save("mended");
  await refused();
  assert.deepEqual(await send("LRANGE", "queue", "0", "-1"), ["b", "c"]);

  await send("HSET", "cart", "item", "old");
  await send("HPEXPIREAT", "cart", "4102444800123", "FIELDS", "1", "item");
  await open("cart");
  await button("Change").click();
  await save("new");
  await saved();
  assert.equal(await send("HGET", "cart", "item"), "new");
  assert.deepEqual(await send("HPEXPIRETIME", "cart", "FIELDS", "1", "item"), [4102444800123]);

  // The empty name is one like any other.
  await send("SET", "", "a\r\nb", "PXAT", "4102444800123");
  await open("");
  await button("Edit…").click();
  await save("a\nc");
  await saved();
  assert.deepEqual([await send("GET", ""), await send("PEXPIRETIME", "")], ["a\r\nc", 4102444800123]);
  await shows(page, "c");
  await button("Edit…").click();
  await send("DEL", "", "queue", "cart");
  await save("back");
  await refused();
  assert.equal(await send("EXISTS", ""), 0);
});

test("a document is changed by path, and an index names its failed document", async () => {
  const { page } = admin;
  await send("FT.CREATE", "profiles", "ON", "JSON", "SCHEMA", "$.age", "NUMERIC");
  await send("JSON.SET", "profile", "$", '{"age":"<b>old</b>","tags":["a"]}');
  await go(page, `instances/${INSTANCE}/indexes`);
  await page.getByRole("link", { name: "profile", exact: true }).click();
  await page.locator(".value-panel").getByRole("button", { name: "Change", exact: true }).first().click();
  await fill(dialog(page), { Value: "36" });
  await dialog(page).getByRole("button", { name: "Save" }).click();
  await dialog(page).waitFor({ state: "hidden" });
  assert.equal(await send("JSON.GET", "profile"), '{"age":36,"tags":["a"]}');

  await send("BF.ADD", "seen", "ada");
  await go(page, `instances/${INSTANCE}/data?key=seen`);
  await page.getByText("Number of items inserted").waitFor();
  await send("DEL", "seen");
});

test("keys with blank names can be seen and opened", async () => {
  const { page } = admin;
  // They stay, so that axe finds them on every page that names keys.
  const padding = "x".repeat(10_000);
  await send("HSET", "", "", "", " ", " ", "padding", padding);
  await send("MSET", " ", padding, " :a", "x");
  await send("HSET", LONG_NAME, LONG_NAME, "x");
  const links = [
    ["(empty)", "hash"],
    ["\\x20", "string"],
  ];
  for (const view of ["hot", "big"]) {
    for (const [name, type] of links) {
      const link = page.getByRole("link", { name, exact: true });
      // A key is hot for some seconds only, and a large one is found a little after it was written.
      await until(`${name} to be among the ${view} keys`, async () => {
        await Promise.all([send("HGETALL", ""), send("GET", " ")]);
        await go(page, `instances/${INSTANCE}/usage?view=${view}`);
        await settled(page);
        return (await link.count()) === 1;
      });
      assert.deepEqual(await findings(page), [], view);
      await link.click();
      await page.getByRole("heading", { name, exact: true }).waitFor();
      await page.locator(".key-facts").getByText(type, { exact: true }).waitFor();
      await settled(page);
      assert.deepEqual(await findings(page), [], name);
    }
  }
});

test("a large value is searched, and a stream is shown newest first with its groups", async () => {
  const { page } = admin;
  await send("RPUSH", "long-list", ...Array.from({ length: 700 }, (_, at) => `item-${at}.`));
  for (const id of ["1-1", "2-1"]) await send("XADD", "orders", id, "state", "new", "note", "a\nb");
  await send("XGROUP", "CREATE", "orders", "billing", "0");
  await until("the replica to have the last write", async () => {
    const response = await page.request.get(`${cluster.url}/v1/instances/${INSTANCE}/value?key=orders`);
    return (await response.json()).groups;
  });
  await go(page, `instances/${INSTANCE}/data?key=long-list`);
  const search = page.getByRole("searchbox", { name: "Search in the value" });
  await search.fill("-654.");
  await search.press("Enter");
  await page.getByText("1 match, all searched").waitFor();
  await page.getByRole("button", { name: "item-654." }).waitFor();

  await go(page, `instances/${INSTANCE}/data?key=orders`);
  const first = page.locator(".elements tbody tr").first();
  await first.getByText("2-1").waitFor();
  // Each field has its own line, and a line break in a value is escaped once.
  assert.equal(await first.locator("button.link").innerText(), "state: new\nnote: a\\nb");
  await page.getByRole("rowheader", { name: "billing" }).waitFor();
  await page.getByRole("button", { name: "Oldest first" }).click();
  await first.getByText("1-1").waitFor();
});

test("a parameter is found and explained, and a mistyped name gets a suggestion", async () => {
  const { page } = admin;
  await go(page, `instances/${INSTANCE}/settings`);
  await page.getByRole("searchbox", { name: /^Find a parameter/ }).fill("maxmemory-policy");
  const row = page.getByRole("row", { name: /^maxmemory-policy / });
  await row.getByRole("button", { name: "Change…" }).click();
  await dialog(page)
    .getByText(/^Allowed: .*allkeys-lru/)
    .waitFor();
  await page.keyboard.press("Escape");
  await page.getByRole("button", { name: "Set a parameter…" }).click();
  await dialog(page).locator("input[name=parameter]").fill("maxmemory-polcy");
  await fill(dialog(page), { Value: "noeviction" });
  await dialog(page).getByRole("button", { name: "Save" }).click();
  await dialog(page).getByRole("alert").filter({ hasText: "maxmemory-policy" }).waitFor();
});

test("autoscaling is switched on and off, and the hosts show their room", async () => {
  const { page } = admin;
  const policy = async () => (await instance(page, "default")).autoscaling;
  const change = async (isOn, values) => {
    await page.locator("dt", { hasText: "Autoscaling" }).locator("+ dd").getByRole("button").click();
    await dialog(page).getByRole("checkbox", { name: "Change maxmemory" }).setChecked(isOn);
    await fill(dialog(page), values);
    await dialog(page).getByRole("button", { name: "Save" }).click();
    await dialog(page).waitFor({ state: "detached" });
  };
  await go(page, "instances/default/settings");
  await change(true, { "Least maxmemory": "64mb", "Greatest maxmemory": "128mb" });
  assert.deepEqual((await policy()).maxmemory, { min: 64 << 20, max: 128 << 20 });
  await page.getByText("64 MiB to 128 MiB for each shard").waitFor();
  await change(false, {});
  assert.equal(await policy(), undefined);
  await go(page, "hosts");
  await page.getByRole("heading", { name: "Memory for nodes" }).waitFor();
});

test("an instance gets labels, and the list is filtered by them", async () => {
  const { page } = admin;
  const edit = async (Labels) => {
    await page.locator("dt", { hasText: "Labels" }).locator("+ dd").getByRole("button").click();
    await fill(dialog(page), { Labels });
    await dialog(page).getByRole("button", { name: "Save" }).click();
    await dialog(page).waitFor({ state: "detached" });
  };
  await go(page, `instances/${INSTANCE}/settings`);
  await edit("team=shop\nold=1");
  await page.locator(".head").getByRole("link", { name: "old=1" }).waitFor();
  await edit(`team=shop\nnote=${MARKUP}`);
  assert.deepEqual((await instance(page)).labels, { note: MARKUP, team: "shop" });

  await page.locator(".head").getByRole("link", { name: "team=shop" }).click();
  const list = page.getByRole("table", { name: "Instances" });
  await list.getByRole("link", { name: `note=${MARKUP}` }).waitFor();
  assert.equal(await list.getByRole("rowheader").count(), 1);
  await page.getByRole("combobox", { name: "Label" }).selectOption("");
  await list.getByRole("link", { name: "default", exact: true }).waitFor();
});

test("a feed is created and deleted", async () => {
  const { page } = admin;
  await go(page, `instances/${INSTANCE}`);
  await page.getByRole("button", { name: "New feed…" }).click();
  await fill(dialog(page), { Name: "orders", Keys: "order:* cart:*" });
  await dialog(page).getByLabel("present keys first").check();
  await dialog(page).getByRole("button", { name: "Create the feed" }).click();
  const row = page.getByRole("row", { name: "pollux:feed:orders" });
  await row.waitFor();
  const { patterns, snapshot } = await api(page, `/v1/instances/${INSTANCE}/feeds/orders`);
  assert.deepEqual([patterns, snapshot], [["order:*", "cart:*"], true]);
  await row.getByRole("button", { name: "Delete…" }).click();
  await dialog(page).getByRole("button", { name: "Delete the feed" }).click();
  await page.getByText("The instance has no change feed.").waitFor();
});

test("the logs are filtered and followed, and stay text", async () => {
  const { page } = admin;
  await go(page, `instances/${INSTANCE}/logs`);
  const lines = page.getByRole("log").locator("p");
  const { master, nodes } = (await instance(page)).shards[0];
  for (const { id } of nodes) await lines.getByText(id, { exact: true }).first().waitFor();
  await page.getByRole("combobox", { name: "Process" }).selectOption(master);
  await lines.first().waitFor();
  assert.deepEqual(new Set(await lines.locator("span:first-child").allInnerTexts()), new Set([master]));

  await page.getByRole("searchbox", { name: "Filter the lines" }).fill("ONERROR");
  await page.getByText("No match in the last").waitFor();
  const write = (text) => send("EVAL", "redis.log(redis.LOG_WARNING, ARGV[1])", "0", text);
  await write(MARKUP);
  await lines.getByText("<b>bold</b>").waitFor();
  // The lines of a pause come when the user follows again.
  await page.getByRole("checkbox", { name: "Follow" }).uncheck();
  await write("onerror, in the pause");
  await page.getByRole("checkbox", { name: "Follow" }).check();
  await lines.getByText("in the pause").waitFor();
  assert.equal(await lines.count(), 2);
  assert.ok(!(await page.title()).includes("taken over"));
});

test("the address that the command line prints survives signing in", async () => {
  const { page, errors, close } = await newPage(browser);
  const arrived = () => page.getByRole("heading", { name: "Sign in on the command line" }).waitFor();
  const signIn = async () => {
    await fill(page.locator("form"), { Name: "admin", Password: PASSWORD });
    await page.getByRole("button", { name: "Sign in", exact: true }).click();
  };
  // The test plays a provider of OpenID Connect, after which the browser is at the first page.
  await page.route("**/v1/session/ways", (route) => route.fulfill({ json: { password: true, openid: "Example" } }));
  await page.route("**/v1/session/openid", (route) => route.fulfill({ status: 303, headers: { location: "/" } }));
  await page.goto(`${cluster.url}/#/cli-login?code=1`);
  const loaded = page.waitForEvent("load");
  await page.getByRole("link", { name: "Sign in with Example" }).click();
  await loaded;
  await signIn();
  await arrived();
  assert.equal(page.url(), `${cluster.url}/console/cli-login?code=1`);
  assert.deepEqual(errors, []);
  await close();
});

test("the master is killed, and the chart shows what happened", async () => {
  const { page } = admin;
  await go(page, `instances/${INSTANCE}?range=15m`);
  const { master, nodes } = (await instance(page)).shards[0];
  killNode(cluster, nodes.find((node) => node.id === master).pid);
  const next = await until("another master", async () => {
    const [shard] = (await instance(page)).shards;
    return shard.master !== master && shard.master;
  });
  const chart = page.locator("figure", { has: page.getByRole("heading", { name: "Commands" }) });
  await chart.getByText(`${next} is master`).first().waitFor({ state: "attached" });
  // An alarm tells of it as well.
  await page.getByRole("button", { name: new RegExp(`^failover: ${next}`) }).click();
  await dialog(page).getByText("How long it took").waitFor();
  await page.keyboard.press("Escape");
  await until("the old master to be in sync again", async () => {
    return (await instance(page)).shards[0].nodes.every((node) => node.state === "in-sync");
  });
});

test("a deleted key comes back, as of a moment", async () => {
  const { page } = admin;
  await until("the second after the key was written to be over", () => Date.now() > written + 2000);
  await go(page, `instances/${INSTANCE}/commands`);
  assert.equal(await command(page, "DEL greeting"), "(integer) 1");
  await until("the archive to reach that moment", async () => {
    return ((await instance(page)).recovery?.to_ms ?? 0) > written + 1000;
  });
  await go(page, `instances/${INSTANCE}/backups?at=${Math.ceil(written / 1000) * 1000}`);
  await page.getByRole("button", { name: /^Restore \d/ }).click();
  const window = dialog(page);
  await window.getByText(`${INSTANCE}-restored would have the data of`).waitFor();
  await window.getByRole("button", { name: "Restore", exact: true }).click();
  await page.getByText(`${INSTANCE}-restored has the data of`).waitFor({ timeout: 90_000 });
  await go(page, `instances/${INSTANCE}-restored/data?key=greeting`);
  await shows(page, "hello");
});

test("operations are listed, and one is cancelled", async () => {
  const { page } = admin;
  await go(page, "operations");
  await page.getByRole("table", { name: "Operations" }).getByText("done", { exact: true }).first().waitFor();

  // The test plays an operation that waits until it is cancelled.
  const [real] = await api(page, "/v1/operations");
  const played = { ...real, state: "running", doing: "waits for host b", ended_ms: null, can_cancel: true };
  await page.route("**/v1/operations?*", (route) => route.fulfill({ json: [played] }));
  await page.route(`**/v1/operations/${played.id}/cancel`, (route) =>
    route.fulfill({ json: Object.assign(played, { state: "cancelled", can_cancel: false }) }),
  );
  await go(page, `instances/${INSTANCE}`);
  await page.getByText("Waits for host b").waitFor();
  await page.getByRole("button", { name: "Cancel…" }).click();
  await dialog(page).getByRole("button", { name: "Keep it running" }).waitFor();
  await dialog(page).getByRole("button", { name: "Cancel the operation" }).click();
  await page.getByRole("table", { name: "Operations" }).getByText("cancelled", { exact: true }).waitFor();
  await page.unrouteAll();
});

test("the test of a contact says whether the message arrived", async () => {
  const { page } = admin;
  // The test plays a webhook that is down at first.
  const contact = { id: 1, kind: "webhook", to: "chat.example.org", severity: "warning" };
  const troubles = ["connection refused", null];
  await page.route(/\/v1\/contacts\??$/, (route) => route.fulfill({ json: [contact] }));
  await page.route(/\/v1\/contacts\/1\/test/, (route) =>
    route.fulfill({ json: Object.assign(contact, { trouble: troubles.shift() }) }),
  );
  await go(page, "alarms");
  const contacts = page.getByRole("table", { name: "Contacts" });
  await contacts.getByRole("button", { name: "Send a test" }).click();
  const failure = page.locator(".toast.down", { hasText: "did not arrive" });
  await failure.getByText("Connection refused").waitFor();
  await contacts.getByText("connection refused").waitFor();
  await failure.getByRole("button", { name: "Close this message" }).click();
  await contacts.getByRole("button", { name: "Send a test" }).click();
  await page.locator(".toast.well", { hasText: "The test message arrived" }).waitFor();
  await page.unrouteAll();
});

test("an administrator of one instance changes its alarms, and is offered nothing about the cluster", async () => {
  const { page, errors, close } = await newUser("otto", "Administrator", INSTANCE);
  for (const name of ["New instance", "Hosts", "Users", "Settings"]) {
    assert.equal(await page.getByRole("link", { name, exact: true }).count(), 0, name);
  }
  const row = page.getByRole("table", { name: "Rules" }).getByRole("row", { name: /^memory-high / });
  await go(page, `instances/${INSTANCE}/alarms`);
  await row.getByRole("button", { name: "Change…" }).click();
  await fill(dialog(page), { Threshold: "70" });
  await dialog(page).getByRole("button", { name: "Save" }).click();
  await row.getByText("at least 70 %").waitFor();
  await go(page, "alarms");
  await row.getByText("at least 90 %").waitFor();
  assert.equal(await row.getByRole("button").count(), 0);
  await go(page, "operations");
  await page.getByText("only your own operations are listed").waitFor();
  assert.deepEqual(errors, []);
  await close();
});

test("the console works below the path of a reverse proxy", async (context) => {
  const proxy = await startReverseProxy(cluster, "/db/pollux");
  context.after(proxy.stop);
  const { page, errors, close } = await newPage(browser);
  await page.goto(`${proxy.url}/`);
  await fill(page.locator("form"), { Name: "admin", Password: PASSWORD });
  await page.getByRole("button", { name: "Sign in", exact: true }).click();
  await page.getByRole("link", { name: "Hosts", exact: true }).click();
  assert.equal(page.url(), `${proxy.url}/console/hosts`);
  await page.reload();
  await page.getByRole("heading", { name: "Config servers" }).waitFor();
  assert.deepEqual(errors, []);
  await close();
});

test("a running server is migrated, and the writes go back", async () => {
  const { page, errors } = admin;
  // An instance of another cluster stands for the source.
  secondRegion = await startCluster();
  const confirm = async (opener, submit) => {
    await page.getByRole("button", { name: opener }).click();
    await dialog(page).getByRole("button", { name: submit, exact: true }).click();
  };
  await go(page, "instances/default/migration");
  await page.getByRole("button", { name: "Migrate…" }).click();
  await fill(dialog(page), { Address: `127.0.0.1:${secondRegion.port}`, Databases: "9" });
  await dialog(page).getByRole("button", { name: "Check", exact: true }).click();
  await page.getByRole("button", { name: "Start", exact: true }).click();
  await page.getByRole("button", { name: "Cut over…" }).click();
  await dialog(page).getByText("I have stopped them").click();
  await dialog(page).getByRole("button", { name: "Cut over", exact: true }).click();
  await page.getByText(`Point your applications at 127.0.0.1:${cluster.port}.`).waitFor();
  await confirm("Compare…", "Compare");
  await page.getByText("Both sides are equal.").waitFor();
  await confirm("Go back…", "Go back");
  await page.getByText("Point your applications at redis://").waitFor();
  await page.getByText("The source takes the writes").waitFor();
  await confirm("End…", "End it");
  await page.getByText("No migration is running").waitFor();
  assert.deepEqual(errors, []);
});

test("a new instance with the data of a server gets a migration, which shows its lag", async () => {
  const { page, errors } = admin;
  await go(page, "new");
  await fill(page.locator("form"), { Name: "moved", Port: String(await freePort(cluster.port + 20)) });
  await page.getByRole("radio", { name: /^With the data of a running server/ }).check();
  await page.getByRole("button", { name: "Create the instance" }).click();
  await fill(dialog(page), { Address: `127.0.0.1:${secondRegion.port}` });
  await dialog(page).getByRole("button", { name: "Check", exact: true }).click();
  await page.getByRole("button", { name: "Start", exact: true }).click();
  await page
    .locator(".head")
    .getByText(/^Read-only: migration, lag \d/)
    .waitFor();
  const chart = page.getByRole("slider", { name: /^Age of the oldest waiting change/ });
  await until("a value in the chart", async () => /highest \d/.test(await chart.getAttribute("aria-valuetext")));
  assert.deepEqual(await findings(page), []);
  await page.getByRole("button", { name: "End…" }).click();
  await dialog(page).getByRole("button", { name: "End it" }).click();
  await page.getByText("No migration is running").waitFor();
  assert.deepEqual(errors, []);
});

test("an instance becomes global, and another region joins", async () => {
  const { page, errors } = admin;
  await go(page, "instances/default/regions");
  await page.getByRole("button", { name: "Make it global…" }).click();
  await fill(dialog(page), { "Name of the global instance": "world", "Name of this region": "eu" });
  await dialog(page).getByRole("button", { name: "Make it global" }).click();
  const token = await dialog(page).getByText("global1.").innerText();
  await page.keyboard.press("Escape");

  const other = await newPage(browser);
  await other.page.goto(secondRegion.link);
  await other.page.getByRole("button", { name: "Not now" }).click();
  await other.page.goto(`${secondRegion.url}/console/instances/default/regions`);
  await other.page.getByRole("button", { name: "Join…" }).click();
  await fill(dialog(other.page), { Token: token, "Name of this region": "us" });
  await dialog(other.page).getByRole("button", { name: "Join", exact: true }).click();

  const region = page.getByRole("table", { name: "Regions" }).getByRole("row", { name: /^us / });
  const channel = page.getByRole("table", { name: "Channels" }).getByRole("row", { name: /^eu to us / });
  await region.getByText("writable").waitFor();
  await region.getByRole("button", { name: "Pause…" }).click();
  await dialog(page).getByRole("button", { name: "Pause", exact: true }).click();
  await channel.getByText("paused").waitFor();
  await region.getByRole("button", { name: "Resume" }).click();
  await channel.getByText("streaming").waitFor();
  await page.getByRole("button", { name: "Compare…" }).click();
  await dialog(page).getByRole("button", { name: "Compare", exact: true }).click();
  await page.getByText("The regions are equal.").waitFor();
  assert.deepEqual([...errors, ...other.errors], []);
  await other.close();
});

test("the page of upgrades lists the processes, and sets the maintenance window", async () => {
  const { page, errors } = admin;
  await go(page, "upgrade");
  await page.getByRole("row", { name: /^agent of host local running/ }).waitFor();
  await page.getByRole("button", { name: "Change…" }).click();
  await fill(dialog(page), { Opens: "0 4 * * sat", Length: "90m" });
  await dialog(page).getByRole("button", { name: "Save" }).click();
  await page.getByText("0 4 * * sat (UTC)").waitFor();
  assert.deepEqual((await api(page, "/v1/upgrade")).window, { schedule: "0 4 * * sat", seconds: 5400 });
  await page.getByRole("button", { name: "Remove" }).click();
  await page.getByText("never", { exact: true }).waitFor();
  assert.deepEqual(errors, []);
});

test("a viewer sees everything, and changes nothing", async () => {
  const viewer = await newUser("vera", "Viewer");
  assert.equal(await viewer.page.getByRole("link", { name: "New instance" }).count(), 0);
  const offered = /…$|^Create|^Delete\b|^Remove|^Change|^Switch|^Compare|^Back up|^End$|^Publish/;
  for (const path of PAGES.filter((path) => !path.includes("account"))) {
    await go(viewer.page, path);
    await settled(viewer.page);
    const names = await viewer.page.locator("main").getByRole("button", { name: offered }).allInnerTexts();
    assert.deepEqual(names, [], path);
  }
  // What is not offered is not allowed either.
  const { csrf } = await api(viewer.page, "/v1/session");
  const headers = { "x-pollux-csrf": csrf, origin: cluster.url };
  const change = { headers, data: { durability: "sync" } };
  const refused = await viewer.page.request.patch(`${cluster.url}/v1/instances/${INSTANCE}`, change);
  assert.equal(refused.status(), 403);
  await go(viewer.page, `instances/${INSTANCE}/commands`);
  assert.match(await command(viewer.page, "SET greeting changed"), /viewer|operator/);
  assert.deepEqual(viewer.errors, []);
  await viewer.close();
});

test("axe finds nothing on any page, light and dark, wide and narrow", async () => {
  const storageState = await admin.page.context().storageState();
  const { page, errors, close } = await newPage(browser, { storageState });
  for (const path of PAGES) {
    await go(page, path);
    await settled(page);
    for (const colorScheme of ["light", "dark"]) {
      for (const width of [1440, 390]) {
        await page.emulateMedia({ colorScheme });
        await page.setViewportSize({ width, height: 900 });
        assert.deepEqual(await findings(page), [], `${path}, ${colorScheme}, ${width} px`);
        const excess = await page.evaluate(() => document.documentElement.scrollWidth - innerWidth);
        assert.ok(excess <= 0, `${path} is ${excess} px too wide for ${width}`);
      }
    }
  }
  assert.deepEqual(errors, []);
  await close();
});

test("a new status leaves a scrolled page where it is", async () => {
  const { page } = admin;
  await go(page, `instances/${INSTANCE}/charts`);
  await settled(page);
  await page.evaluate(() => scrollTo(0, 300));
  // The second request begins after the first response was drawn.
  for (let count = 0; count < 2; count += 1) await page.waitForResponse("**/v1/status");
  assert.equal(await page.evaluate(() => scrollY), 300);
});

test("the keyboard reaches everything", async () => {
  const { page, errors } = admin;
  await go(page, "");
  await settled(page);
  await page.keyboard.press("Control+k");
  await page.keyboard.type(`${INSTANCE} set`);
  await page.keyboard.press("Enter");
  await page.getByRole("heading", { name: "Parameters" }).waitFor();
  await go(page, `instances/${INSTANCE}`);
  const chart = page.getByRole("slider", { name: /^Commands/ });
  await chart.focus();
  await page.keyboard.press("ArrowLeft");
  assert.match((await chart.getAttribute("aria-valuetext")) ?? "", /^\d{4}-.*read/);
  assert.deepEqual(errors, []);
});
