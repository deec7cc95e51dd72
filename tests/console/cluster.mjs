// A cluster of its own for a test: `pollux up` on loopback, in a directory that goes with it.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { mkdtempSync, readFileSync, readlinkSync, realpathSync, rmSync } from "node:fs";
import * as http from "node:http";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";

const START_MS = 60_000;
const STOP_MS = 30_000;
const LOOK_MS = 100;

/**
 * Waits until `look` gives something. It says what was missing.
 * @template T
 * @param {string} what
 * @param {() => Promise<T> | T} look
 * @param {number} [ms]
 */
export async function until(what, look, ms = START_MS) {
  const end = Date.now() + ms;
  for (;;) {
    const found = await look();
    if (found) return found;
    assert.ok(Date.now() < end, `${what}: not within ${ms / 1000} s`);
    await new Promise((resolve) => setTimeout(resolve, LOOK_MS));
  }
}

/** For an endpoint: below the ports that the system gives to others. */
export async function freePort(from = 10_000) {
  for (let port = from; port < 12_700; port += 1) {
    const isFree = await new Promise((resolve) => {
      const server = createServer();
      server.once("error", () => resolve(false));
      server.listen(port, "127.0.0.1", () => server.close(() => resolve(true)));
    });
    if (isFree) return port;
  }
  throw new Error("no port is free");
}

/**
 * `link`: where the first person signs in.
 * @param {string[]} [options] of `pollux up`
 * @returns {Promise<{ link: string, url: string, port: number, dir: string, stop: () => Promise<void> }>}
 */
export async function startCluster(options = []) {
  const pollux = process.env.POLLUX_BIN;
  assert.ok(pollux, "POLLUX_BIN names the program");
  const dir = mkdtempSync(join(tmpdir(), "pollux-console-"));
  const port = await freePort();
  const up = spawn(pollux, ["up", "--dir", join(dir, "data"), "--port", String(port), ...options], {
    stdio: ["ignore", "pipe", "pipe"],
  });
  let said = "";
  for (const stream of [up.stdout, up.stderr]) stream.on("data", (bytes) => (said += bytes));
  const ended = new Promise((resolve) => up.once("exit", resolve));
  const stop = async () => {
    up.kill("SIGINT");
    const late = setTimeout(() => up.kill("SIGKILL"), STOP_MS);
    await ended;
    clearTimeout(late);
    rmSync(dir, { recursive: true, force: true });
  };
  try {
    const link = await until("the sign-in link", () => {
      assert.equal(up.exitCode, null, `pollux up has ended:\n${said}`);
      return /started in/.test(said) && /sign in +(http:\S+)/.exec(said)?.[1];
    });
    return { link, url: new URL(link).origin, port, dir, stop };
  } catch (error) {
    await stop();
    throw new Error(`${error.message}\n${said}`);
  }
}

/**
 * A reverse proxy on loopback that serves the cluster's console below `prefix`, and nothing else.
 * @param {{ url: string }} cluster
 * @param {string} prefix
 */
export async function startReverseProxy({ url }, prefix) {
  const server = http.createServer((request, response) => {
    if (!request.url.startsWith(`${prefix}/`)) return void response.writeHead(404).end();
    const options = {
      method: request.method,
      headers: { ...request.headers, "x-forwarded-prefix": prefix },
      agent: false,
    };
    const passed = http.request(url + request.url.slice(prefix.length), options, (answer) => {
      answer.pipe(response.writeHead(answer.statusCode, answer.headers));
    });
    request.pipe(passed.on("error", () => response.destroy()));
  });
  await new Promise((resolve) => server.listen(0, "127.0.0.1", resolve));
  const stop = () => server.close().closeAllConnections();
  return { url: `http://127.0.0.1:${server.address().port}${prefix}`, stop };
}

/**
 * Kills a node of this cluster, and nothing else: the process must run our program as `pollux node`, with its data in our directory.
 * @param {{ dir: string }} cluster
 * @param {number} pid
 */
export function killNode({ dir }, pid) {
  assert.ok(Number.isInteger(pid) && pid > 1, `pid ${pid}`);
  assert.equal(readlinkSync(`/proc/${pid}/exe`), realpathSync(process.env.POLLUX_BIN ?? ""));
  const words = readFileSync(`/proc/${pid}/cmdline`, "utf8").split("\0");
  assert.equal(words[1], "node", words.join(" "));
  const isOurs = words.some((word) => word.startsWith(dir));
  assert.ok(isOurs, words.join(" "));
  process.kill(pid, "SIGKILL");
}
