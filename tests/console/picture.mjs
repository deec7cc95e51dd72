// Takes the picture of the README and of the manual: an instance after a minute of real load.
// usage: POLLUX_BIN=target/release/pollux node tests/console/picture.mjs

import { execFile } from "node:child_process";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";

import { newPage, startBrowser } from "./browser.mjs";
import { freePort, startCluster } from "./cluster.mjs";

const LOAD_MS = 60_000;
const run = promisify(execFile);

const cluster = await startCluster();
const browser = await startBrowser();
try {
  const port = String(await freePort(cluster.port + 1));
  const create = ["instance", "create", "shop", "--port", port, "--set", "maxmemory=256mb"];
  await run(process.env.POLLUX_BIN ?? "", [...create, "--dir", join(cluster.dir, "data")]);
  const { page } = await newPage(browser);
  await page.goto(cluster.link);
  await page.getByRole("button", { name: "Not now" }).click();

  const from = Date.now();
  while (Date.now() - from < LOAD_MS) {
    await run("redis-benchmark", ["-p", port, "-t", "set,get", "-n", "2000", "-r", "100000", "-c", "4", "-q"]);
  }
  await page.goto(`${cluster.url}/console/instances/shop?from=${from + 2000}&to=${Date.now() - 2000}`);
  await page.getByText("Latency p99").waitFor();
  await page.locator(".loading").first().waitFor({ state: "detached" });
  await page.waitForTimeout(1000);
  await page.screenshot({ path: fileURLToPath(new URL("../../docs/images/console.png", import.meta.url)) });
} finally {
  await browser.close();
  await cluster.stop();
}
