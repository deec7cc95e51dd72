// Commands that change what the page shows, and nothing else.
// Clients may have changed the value since it was read, so a script compares it first. It replies 0 if it differs.

/** @typedef {(string | Api.Bytes)[]} Words */

/**
 * @param {string[]} lines
 * @param {Api.Bytes} key
 * @param {Words} values
 * @returns {Words}
 */
const script = (lines, key, ...values) => ["EVAL", [...lines, "return 1"].join("; "), "1", key, ...values];

/** The element at ARGV[1] is ARGV[2]. */
const SAME_ELEMENT = "if redis.call('LINDEX', KEYS[1], ARGV[1]) ~= ARGV[2] then return 0 end";

/** @type {(key: Api.Bytes, shown: Api.Bytes, next: Api.Bytes) => Words} */
export const changeString = (key, shown, next) =>
  script(
    ["if redis.call('GET', KEYS[1]) ~= ARGV[1] then return 0 end", "redis.call('SET', KEYS[1], ARGV[2], 'KEEPTTL')"],
    key,
    shown,
    next,
  );

/** @type {(key: Api.Bytes, index: number, shown: Api.Bytes, next: Api.Bytes) => Words} */
export const changeElement = (key, index, shown, next) =>
  script([SAME_ELEMENT, "redis.call('LSET', KEYS[1], ARGV[1], ARGV[3])"], key, String(index), shown, next);

/**
 * LREM removes the first equal element. If that is another one, ours gets a value that no other has.
 * @type {(key: Api.Bytes, index: number, shown: Api.Bytes) => Words}
 */
export const removeElement = (key, index, shown) =>
  script(
    [
      SAME_ELEMENT,
      "local value = ARGV[2]",
      "if redis.call('LPOS', KEYS[1], value) ~= tonumber(ARGV[1]) then value = ARGV[3]",
      "redis.call('LSET', KEYS[1], ARGV[1], value) end",
      "redis.call('LREM', KEYS[1], 1, value)",
    ],
    key,
    String(index),
    shown,
    `removed-${crypto.getRandomValues(new Uint32Array(4)).join("-")}`,
  );

/**
 * HSET ends the expiry of a field, so it is set again.
 * @type {(key: Api.Bytes, field: Api.Bytes, shown: Api.Bytes, next: Api.Bytes) => Words}
 */
export const changeField = (key, field, shown, next) =>
  script(
    [
      "if redis.call('HGET', KEYS[1], ARGV[1]) ~= ARGV[2] then return 0 end",
      "local at = redis.call('HPEXPIRETIME', KEYS[1], 'FIELDS', 1, ARGV[1])[1]",
      "redis.call('HSET', KEYS[1], ARGV[1], ARGV[3])",
      "if at > 0 then redis.call('HPEXPIREAT', KEYS[1], at, 'FIELDS', 1, ARGV[1]) end",
    ],
    key,
    field,
    shown,
    next,
  );

/** The value at the path ARGV[1] has the text ARGV[2]. */
const SAME_JSON = "if redis.call('JSON.GET', KEYS[1], ARGV[1]) ~= '[' .. ARGV[2] .. ']' then return 0 end";

/** @type {(key: Api.Bytes, path: string, shown: Api.Bytes, next: Api.Bytes) => Words} */
export const changeJson = (key, path, shown, next) =>
  script([SAME_JSON, "redis.call('JSON.SET', KEYS[1], ARGV[1], ARGV[3])"], key, path, shown, next);

/** @type {(key: Api.Bytes, path: string, shown: Api.Bytes) => Words} */
export const removeJson = (key, path, shown) =>
  script([SAME_JSON, "redis.call('JSON.DEL', KEYS[1], ARGV[1])"], key, path, shown);
