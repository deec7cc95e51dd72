// ioredis: a MULTI, a script and a RENAME, each with keys of several shards.

import assert from 'node:assert/strict';
import { database, hundred, note, serve } from './application.mjs';

database.defineCommand('total', { numberOfKeys: 2, lua: "return redis.call('get', KEYS[1]) + redis.call('get', KEYS[2])" });

/** @param {number} number */
async function submit(number) {
  const [from, to, closed] = ['from', 'to', 'closed'].map((name) => `${name}:${number}`);
  assert.deepEqual(await database.multi().decrby(from, 5).incrby(to, 5).exec(), [[null, -5], [null, 5]]);
  assert.deepEqual(await database.pipeline().rename(to, closed).total(from, closed).exec(), [[null, 'OK'], [null, 0]]);
  await note('ioredis', number);
}

await Promise.all(hundred.map(submit));
await serve(submit);
