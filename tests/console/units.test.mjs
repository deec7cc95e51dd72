// What the console computes: sizes and times, bytes, the command line, the axes of charts, the state of an instance.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";

import { addressOf, joinAddress, splitAddress } from "../../crates/control/console/web/js/core/address.js";
import { connection, rootOf, sentence, url } from "../../crates/control/console/web/js/core/api.js";
import * as bytes from "../../crates/control/console/web/js/core/bytes.js";
import { isSecret, replyText, wordsOf } from "../../crates/control/console/web/js/core/command-line.js";
import { stateBefore } from "../../crates/control/console/web/js/core/events.js";
import * as format from "../../crates/control/console/web/js/core/format.js";
import * as health from "../../crates/control/console/web/js/core/health.js";
import * as labels from "../../crates/control/console/web/js/core/labels.js";
import { roleOf } from "../../crates/control/console/web/js/core/migration.js";
import { match } from "../../crates/control/console/web/js/core/router.js";
import { patternOf, searchFor, treeOf } from "../../crates/control/console/web/js/parts/key-search.js";
import { frameOf, ticksOf } from "../../crates/control/console/web/js/parts/plot.js";

const check = (run, rows) => rows.forEach(([given, expected]) => assert.deepEqual(run(given), expected, String(given)));

/** Rows of a table that the tests of the command line read as well: what is typed, and its number or `null`. */
function examples(path) {
  const lines = readFileSync(new URL(`../../crates/${path}`, import.meta.url), "utf8").split("\n");
  const rows = lines.slice(1, -1).map((line) => line.split("\t"));
  return rows.map(([text, value]) => [text, value === "refused" ? null : Number(value)]);
}

test("the button of an event restores what its command restores", () => {
  const event = (words) => `FLUSHALL by user --op removed 9 keys. To undo it: \`pollux restore a ${words} --in-place\``;
  check(stateBefore, [
    [event("--op 1-47 --timeline shard-3"), { target: { op: "1-47" }, timeline: "shard-3" }],
    [
      event("--at 1970-01-01T00:00:01.234Z --shard-ops shard-0:1-7,shard-2:2-9 --timeline shard-0"),
      { target: { at: 1234 }, timeline: "shard-0", shard_ops: { "shard-0": "1-7", "shard-2": "2-9" } },
    ],
    [event("--op 1-47"), { target: { op: "1-47" } }],
    ["instance a deleted", null],
  ]);
});

test("the path of a reverse proxy is found in the address of a file", () => {
  check(rootOf, [
    ["http://example.com/console/files/1f/js/core/api.js", ""],
    ["https://example.com/db/pollux/console/files/1f/js/core/api.js", "/db/pollux"],
    ["https://example.com/console/console/files/1f/js/core/api.js", "/console"],
  ]);
});

test("numbers, sizes and durations are short", () => {
  check(format.short, [
    [0, "0"],
    [0.456, "0.46"],
    [9999, "9,999"],
    [12_345, "12.3 k"],
    [999_600, "1 M"],
    [2.5e9, "2.5 G"],
    [undefined, "–"],
  ]);
  check(format.bytes, [
    [0, "0 B"],
    [1023, "1023 B"],
    [1536, "1.5 KiB"],
    [2 ** 31, "2 GiB"],
  ]);
  check(format.duration, [
    [40, "40 ms"],
    [61_000, "1 min 1 s"],
    [format.DAY, "1 d"],
    [8.5 * format.DAY, "8 d 12 h"],
  ]);
  check(format.parseBytes, examples("shared/base/src/size.tsv"));
  check(format.parseDuration, examples("shared/base/src/duration.tsv"));
  for (const text of ["7d", "12h", "90s", "0s"]) {
    assert.equal(format.plainDuration(format.parseDuration(text)), text);
  }
});

test("times are read as they are written", () => {
  const now = Math.floor(Date.now() / 1000) * 1000;
  assert.equal(format.parseTime(format.time(now)), now);
  assert.equal(format.ago(now - 3 * 60_000, now), "3 min ago");
  assert.equal(format.ago(now + 2 * format.DAY, now), "in 2 d");
});

test("times are read as the command line reads them", () => {
  const zone = process.env.TZ;
  process.env.TZ = "Europe/Berlin";
  try {
    const now = Date.parse("2026-12-21T10:00:05+01:00");
    const rows = examples("bin/cli/src/moment.tsv").map(([text, before]) => [
      text,
      before === null ? null : now - before,
    ]);
    check((text) => format.parseTime(text, now), [...rows, ["23:50", null]]);
  } finally {
    if (zone === undefined) delete process.env.TZ;
    else process.env.TZ = zone;
  }
});

test("days begin at midnight also when clocks are changed", () => {
  const zone = process.env.TZ;
  process.env.TZ = "Europe/Berlin";
  try {
    // Clocks are put back on 25 October 2026, and were put forward on 29 March.
    for (const day of ["2026-10-23", "2026-03-27"]) {
      const from = format.parseTime(`${day} 12:00`);
      const shown = (step) => ticksOf([from, from + 4 * format.DAY], step).map(format.clock);
      assert.deepEqual(shown(format.DAY), Array(4).fill("00:00:00"), day);
      assert.deepEqual(new Set(shown(format.DAY / 2)), new Set(["12:00:00", "00:00:00"]), day);
    }
    const twice = Date.UTC(2026, 9, 25, 1);
    assert.equal(ticksOf([twice, twice + 3_600_000], 600_000).length, 7);
    assert.equal(format.parseTime("2026-03-29 02:30"), null);
  } finally {
    if (zone === undefined) delete process.env.TZ;
    else process.env.TZ = zone;
  }
});

test("any bytes survive being shown", () => {
  const rows = [{ text: "plain" }, { text: 'a\n"b"\\x00' }, { text: "\u202eabc\u0000" }, { base64: "/wABAg==" }];
  for (const value of rows) {
    const shown = bytes.quoted(value);
    assert.ok(!/[\u0000-\u001f\u202e]/.test(shown), shown);
    assert.deepEqual(bytes.fromQuoted(shown), value);
  }
  assert.deepEqual(bytes.fromQuoted("a\\u{7f}\\0"), { text: "a\u007f\u0000" });
  assert.equal(bytes.percentEncoded({ base64: "/wBh" }), "%ff%00a");
  assert.deepEqual(bytes.fromHex("ff 00 61"), { base64: "/wBh" });
  assert.equal(bytes.fromHex("f"), null);
  assert.match(bytes.hexLines(new Uint8Array([0x61, 0]))[0], /^00000000 {2}61 00 +a·$/);
});

test("a name is never blank, and names that differ look different", () => {
  const rows = [
    ["", "(empty)"],
    [" ", "\\x20"],
    ["a b", "a b"],
    [" a  b ", "\\x20a\\x20\\x20b\\x20"],
    ["a\u00a0b", "a\\xc2\\xa0b"],
  ];
  check((text) => bytes.label({ text }), rows);
  for (const [text] of rows) assert.deepEqual(bytes.fromQuoted(bytes.spelled({ text })), { text });
});

test("JSON keeps the numbers that JavaScript cannot hold", () => {
  const text = '{"id":9007199254740993,"list":[],"more":{"price":1.50,"text":"a,{b"}}';
  const pretty = bytes.prettyJson(text);
  assert.ok(pretty.includes('"id": 9007199254740993,\n'), pretty);
  assert.ok(pretty.includes('"price": 1.50'), pretty);
  assert.deepEqual(JSON.parse(pretty), JSON.parse(text));
  check(bytes.prettyJson, [
    ["12", null],
    ["{broken", null],
  ]);
});

test("a command line is split as redis-cli does it", () => {
  check(
    (line) => wordsOf(line)?.map((word) => word.text ?? word.base64),
    [
      ["SET a b", ["SET", "a", "b"]],
      ['SET "a b" \'c "d"\'', ["SET", "a b", 'c "d"']],
      ['SET k "\\xff\\x00"', ["SET", "k", "/wA="]],
      ['SET ""', ["SET", ""]],
      ['SET "a', undefined],
      ['SET "a"b', undefined],
      ["  ", []],
      ['SET k "a\\d\\0\\"\\\\n"', ["SET", "k", 'ad0"\\n']],
      ["SET a\\n\"b c\" 'it\\'s \\n'", ["SET", "a\\nb c", "it's \\n"]],
      ["SET k a\u3000b ", ["SET", "k", "a\u3000b"]],
    ],
  );
  const reply = { array: [{ bulk: { text: "a" } }, { integer: 2 }, { array: [{ status: "OK" }, "nil"] }] };
  assert.equal(replyText(reply), '1) "a"\n2) (integer) 2\n3) 1) OK\n   2) (nil)');
  check(isSecret, [
    ["auth x", true],
    ["CONFIG SET requirepass x", true],
    ["GET auth", false],
  ]);
});

test("addresses hold any key", () => {
  assert.equal(
    url("/v1/i/{name}/value", { name: "a/b", key: { base64: "/w==" }, db: 0 }),
    "/v1/i/a%2Fb/value?key=%ff&db=0",
  );
  assert.equal(url("/v1/events", { after: undefined, instance: "" }), "/v1/events");
  assert.deepEqual(match("/instances/{name}/data", "/instances/a%2Fb/data"), { name: "a/b" });
  assert.equal(match("/instances/{name}", "/instances/a/data"), null);
});

test("a name is found as it is typed or shown", () => {
  check(
    (text) => patternOf(text).text,
    [
      ["", ""],
      ["user", "user*"],
      ["u?er", "u?er"],
      ["user:[0-9]*", "user:[0-9]*"],
      ["cart[7]", "cart\\[7\\]*"],
      ["App\\Models", "App\\\\Models*"],
      ["App\\\\Models\\U*", "App\\\\Models\\\\U*"],
      ["a\\*", "a\\**"],
      ["\\x2a😀\\n?", "\\*😀\n?"],
      [searchFor({ text: "t[12]*?\\:" }), "t\\[12\\]\\*\\?\\\\:*"],
    ],
  );
  assert.deepEqual(patternOf("\\xac\\xed"), bytes.fromHex("ac ed 2a"));
});

test("editing keeps the ends of lines", () => {
  const typeX = (text) => {
    const field = bytes.editable({ text });
    return field.isHex ? field.read(field.text) : field.read(`${field.text}\nX`);
  };
  check(typeX, [
    ["a\nb", { text: "a\nb\nX" }],
    ["a\r\nb", { text: "a\r\nb\r\nX" }],
    ["a\r\nb\nc", { text: "a\r\nb\nc" }],
    ["a\rb", { text: "a\rb" }],
  ]);
});

test("keys are sorted into the parts of their names", () => {
  const keys = ["user:1", "user:2:name", "plain"].map((text) => ({ key: { text }, type: "string" }));
  const root = treeOf(keys, ":");
  const user = root.folders.get("user");
  assert.deepEqual([root.keys.length, user.count, user.prefix, [...user.folders.keys()]], [1, 2, "user:", ["2"]]);
});

test("the scale of a chart ends at a round number", () => {
  const highest = (value, isBytes) => {
    const lines = [{ label: "", color: 1, values: [value, null] }];
    const frame = frameOf({ lines, isBytes, from_ms: 0, step_ms: 1, range: [0, 1], marks: [], unit: String }, 400, 180);
    assert.ok(frame.highest >= value && frame.highest / frame.step <= 5, String(value));
    return frame.highest;
  };
  check(
    (value) => highest(value, false),
    [
      [0, 1],
      [7, 8],
      [100, 100],
      [1234, 1500],
    ],
  );
  assert.equal(highest(2 ** 31, true), 2 ** 31);
});

test("an instance is as well as its worst part", () => {
  const node = { id: "node-1", warnings: [], error: null };
  const shard = { id: "shard-0", epoch: 1, master: "node-1", slots: "0-16383", nodes: [node] };
  const instance = { name: "shop", edition: "standard", shards: [shard], proxies: [], warnings: [] };
  const word = (change, alarms = []) => health.wordOf({ ...instance, ...change }, alarms);
  assert.equal(word({}), "well");
  assert.equal(word({ warnings: ["its archive lags"] }), "look");
  assert.equal(word({ shards: [{ ...shard, master: null }] }), "look");
  assert.equal(word({ shards: [{ ...shard, master: null, problem: "no node is left" }] }), "down");
  assert.equal(word({ shards: [{ ...shard, problem: "no node" }], restoring: {} }), "look");
  assert.equal(word({ edition: "cluster" }), "down");
  const alarm = { instance: "shop", rule: "no-master", severity: "critical", silenced: null };
  assert.equal(word({}, [alarm]), "down");
  assert.equal(word({}, [{ ...alarm, rule: "memory-full" }]), "look");
  assert.equal(word({}, [{ ...alarm, silenced: 3 }]), "well");
});

test("messages begin with a large letter, unless that is a name", () => {
  connection.isName = (word) => word === "shop";
  check(sentence, [
    ["there is no such key", "There is no such key"],
    ["shop has 2 shards", "shop has 2 shards"],
    ["node-1: no answer", "node-1: no answer"],
  ]);
});

test("an address has the port that takes clients", () => {
  for (const address of ["10.0.0.1:6379", "[fd00::1]:6379"]) assert.equal(joinAddress(splitAddress(address)), address);
  assert.equal(splitAddress("[fd00::1]:6379").host, "fd00::1");
  assert.equal(addressOf({ endpoint: "a:1", tls_port: 2 }), "a:1");
  assert.equal(addressOf({ endpoint: "a:1", tls_port: 2, tls_required: true }), "a:2");
});

test("an edit of labels names only the changed labels", () => {
  const change = labels.changeOf("same=1\nold=1\nteam=a", " team = b=c \n\nsame=1\nflag");
  assert.deepEqual(change, { old: null, team: "b=c", flag: "" });
  assert.equal(labels.problemOf("a.b/c-d_e=any text\nflag"), "");
  for (const text of ["a b=1", "=1", "a=1\na=2", `a=${"x".repeat(256)}`]) assert.notEqual(labels.problemOf(text), "");
});

test("the target of a migration says that it is read-only, and how far it lags", () => {
  const migration = { stage: "following", options: {}, progress: { lag_ms: 20 } };
  check(
    (change) => roleOf({ migration: { ...migration, ...change } }),
    [
      [{}, "read-only: migration, lag 20 ms"],
      [{ progress: { lag_ms: 0, problem: { lasted_ms: 9000 } } }, "read-only: migration, lag 9 s"],
      [{ progress: null }, "read-only: migration, lag unknown"],
      [{ stage: "copying", options: { filter: { dbs: [1] } } }, "partly read-only: migration, first copy"],
      [{ stage: "cut-over" }, "cut over: the source follows, lag 20 ms"],
    ],
  );
  assert.equal(roleOf({}), "");
});
