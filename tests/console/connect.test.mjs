// Copies each example from the page "Connect" and runs it: without TLS, with the cluster's CA, and with the user's certificate.
// A client that is not installed is skipped. tests/console/run installs the clients that it can.

import assert from "node:assert/strict";
import { execFile, spawnSync } from "node:child_process";
import { existsSync, mkdirSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { connect } from "node:tls";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";

import { fill, findings, newPage, startBrowser } from "./browser.mjs";
import { freePort, startCluster, until } from "./cluster.mjs";

const TARGET = fileURLToPath(new URL("../../target/", import.meta.url));
/** Each language must quote this name in its own way. */
const USER = "app'\"\\$x#{x}";
const PASSWORD = "a password's $secret";
/** Go compiles its standard library at the first run. */
const RUN_MS = 600_000;
/** A `go.mod` that requires go-redis, and a class path with Jedis and its dependencies. */
const { POLLUX_TEST_GO_MOD, POLLUX_TEST_JEDIS } = process.env;

const succeeds = (program, ...words) => spawnSync(program, words).status === 0;
const python = join(TARGET, "python/bin/python");

/** By the title of the example: its file, the command that runs the file, and what is missing here. */
const CLIENTS = {
  "redis-cli": ["example.sh", ["sh"], !succeeds("redis-cli", "--version") && "redis-cli"],
  Python: ["example.py", [python], !succeeds(python, "-c", "import redis") && "redis-py"],
  "Node.js": ["example.mjs", ["node"], !existsSync(join(TARGET, "frameworks/node_modules/ioredis")) && "ioredis"],
  Go: [
    "example.go",
    ["go", "run", `-modfile=${POLLUX_TEST_GO_MOD}`],
    !POLLUX_TEST_GO_MOD && "go-redis. Set POLLUX_TEST_GO_MOD to a go.mod that requires it",
  ],
  Java: [
    "Example.java",
    ["java", "-cp", POLLUX_TEST_JEDIS],
    !POLLUX_TEST_JEDIS && "Jedis. Set POLLUX_TEST_JEDIS to its class path",
  ],
  Ruby: ["example.rb", ["ruby"], !succeeds("ruby", "-rredis", "-e", "") && "redis-rb"],
  PHP: ["example.php", ["php"], !succeeds("php", "-r", "new Redis();") && "phpredis"],
};

let cluster, browser, admin, folder;

const run = (program, words, env) =>
  promisify(execFile)(program, words, { cwd: folder, env: { ...process.env, ...env }, timeout: RUN_MS });
const pollux = (...words) => run(process.env.POLLUX_BIN, [...words, "--dir", join(cluster.dir, "data")]);
const dialog = () => admin.page.getByRole("dialog");
const instance = async (name) => (await admin.page.request.get(`${cluster.url}/v1/instances/${name}`)).json();
const openConnect = (name) => admin.page.goto(`${cluster.url}/console/instances/${name}/connect`);
/** What a plain client without a password gets, as a reply or as an error. */
const plainReply = async (port) => {
  const { stdout, stderr } = await run("redis-cli", ["-p", String(port), "PING"]).catch((error) => error);
  return stdout + stderr;
};

/** The certificate that the port shows. `null`: the handshake has failed. */
const certificateAt = (port) =>
  new Promise((resolve) => {
    const socket = connect({ host: "127.0.0.1", port, rejectUnauthorized: false }, () => {
      resolve(socket.getPeerCertificate());
      socket.destroy();
    });
    socket.on("error", () => resolve(null));
  });

before(async () => {
  cluster = await startCluster();
  folder = join(cluster.dir, "examples");
  mkdirSync(folder);
  symlinkSync(join(TARGET, "frameworks/node_modules"), join(folder, "node_modules"));
  writeFileSync(join(folder, "go.mod"), "module example\n");
  browser = await startBrowser();
  admin = await newPage(browser);
  await admin.page.goto(cluster.link);
  await admin.page.getByRole("button", { name: "Not now" }).click();
});

after(async () => {
  await browser?.close();
  await cluster?.stop();
});

/** Runs the examples that the open page shows. */
async function runExamples(context, env = {}) {
  const { page } = admin;
  const languages = page.getByRole("group", { name: "Language" }).getByRole("button");
  await languages.first().waitFor();
  assert.deepEqual(await languages.allInnerTexts(), Object.keys(CLIENTS));
  for (const [title, [file, [program, ...words], missing]] of Object.entries(CLIENTS)) {
    await context.test(title, { skip: missing && `missing: ${missing}` }, async () => {
      await languages.getByText(title, { exact: true }).click();
      const code = await page.getByRole("region", { name: `Example for ${title}` }).innerText();
      assert.ok(!code.includes(PASSWORD), code);
      writeFileSync(join(folder, file), code);
      const { stdout } = await run(program, [...words, file], { REDIS_PASSWORD: PASSWORD, ...env });
      assert.match(stdout, /^(PONG|True|bool\(true\))\n$/, code);
    });
  }
  assert.deepEqual([await findings(page), admin.errors], [[], []]);
}

async function changeTls(change) {
  await admin.page.getByRole("button", { name: "Change…" }).click();
  await change();
  assert.deepEqual(await findings(admin.page), []);
  await dialog().getByRole("button", { name: "Save" }).click();
  await dialog().waitFor({ state: "detached" });
}

test("the examples connect to an instance without TLS and without a password", async (context) => {
  await openConnect("default");
  await runExamples(context);
});

test("a new instance requires TLS, and the examples connect with the CA's file", async (context) => {
  const { page } = admin;
  const port = await freePort(cluster.port + 10);
  await page.goto(`${cluster.url}/console/new`);
  await fill(page.locator("form"), { Name: "shop", Port: String(port), "Password of its clients": "another" });
  await page.getByRole("radio", { name: /^Required/ }).check();
  await fill(page.locator("form"), { "Further names": "shop.example.com" });
  await page.getByRole("button", { name: "Create the instance" }).click();
  await page.getByRole("row", { name: /master.*serves/ }).waitFor();
  await pollux("instance", "user", "set", "shop", USER, "on", `>${PASSWORD}`, "+@all");

  const { tls_port } = await instance("shop");
  const certificate = await until("a certificate", () => certificateAt(tls_port));
  assert.match(certificate.subjectaltname, /DNS:shop\.example\.com/);
  assert.doesNotMatch(await plainReply(port), /PONG|NOAUTH/);
  await openConnect("shop");
  await page.getByRole("combobox", { name: "User" }).selectOption(USER);
  const download = page.waitForEvent("download");
  await page.getByRole("button", { name: /^Download/ }).click();
  await (await download).saveAs(join(folder, (await download).suggestedFilename()));
  await runExamples(context);
});

test("the user's certificate is uploaded, and the examples trust the system's CAs", async (context) => {
  const { page } = admin;
  rmSync(join(folder, "pollux-ca.pem"));
  const [chain, key, store] = ["own.crt", "own.key", "own.p12"].map((name) => join(folder, name));
  const request = "req -x509 -newkey rsa:2048 -nodes -subj /CN=own -addext subjectAltName=DNS:localhost".split(" ");
  await run("openssl", [...request, "-out", chain, "-keyout", key]);
  await changeTls(async () => {
    await dialog().getByRole("combobox", { name: "Certificate" }).selectOption("upload");
    await dialog().getByLabel("Certificate file").setInputFiles(chain);
    await dialog().getByLabel("Key file").setInputFiles(key);
    await dialog()
      .getByText(/^Read /)
      .nth(1)
      .waitFor();
  });
  const { tls_port } = await instance("shop");
  await until("the user's certificate", async () => (await certificateAt(tls_port))?.subject.CN === "own");
  await page.getByText("your own", { exact: true }).waitFor();
  await page.getByRole("combobox", { name: "Host" }).fill("localhost");

  // These variables stand for a system that trusts the user's CA.
  const env = { SSL_CERT_FILE: chain, NODE_EXTRA_CA_CERTS: chain };
  if (POLLUX_TEST_JEDIS) {
    await run("keytool", ["-importcert", "-noprompt", "-file", chain, "-keystore", store, "-storepass", "public"]);
    env.JAVA_TOOL_OPTIONS = `-Djavax.net.ssl.trustStore=${store} -Djavax.net.ssl.trustStorePassword=public`;
  }
  await runExamples(context, env);
});

test("TLS becomes optional with the cluster's certificate, and is switched off", async () => {
  const { tls_port, endpoint } = await instance("shop");
  await changeTls(async () => {
    await dialog()
      .getByRole("radio", { name: /^Optional/ })
      .check();
    await dialog().getByRole("combobox", { name: "Certificate" }).selectOption("cluster");
  });
  await until("the cluster's certificate", async () => {
    return (await certificateAt(tls_port))?.subjectaltname.includes("shop.example.com");
  });
  await until("a reply without TLS", async () => /NOAUTH/.test(await plainReply(endpoint.split(":").at(-1))));
  await admin.page.getByText("optional", { exact: true }).waitFor();
  await changeTls(() => dialog().getByRole("radio", { name: "Off" }).check());
  assert.equal((await instance("shop")).tls_port, undefined);
  assert.deepEqual(admin.errors, []);
});
