// Keyv with node-redis. Each operation on many keys is a MULTI.

import assert from 'node:assert/strict';
import KeyvRedis from '@keyv/redis';
import Keyv from 'keyv';
import { hundred, note, serve, url } from './application.mjs';

// Without a namespace, `clear` removes the strings of the other applications too.
const cache = new Keyv(new KeyvRedis(url), { namespace: 'keyv' });
cache.on('error', console.error);

/** @param {number} number */
async function submit(number) {
  const keys = ['a', 'b', 'c'].map((part) => `${number}:${part}`);
  await cache.setMany(keys.map((key) => ({ key, value: key, ttl: 600_000 })));
  assert.deepEqual(await cache.getMany(keys), keys);
  await cache.deleteMany(keys.slice(1));
  assert.deepEqual(await cache.hasMany(keys), [true, false, false]);
  await note('keyv', number);
}

await Promise.all(hundred.map(submit));
await cache.clear();
assert.ok(!(await cache.hasMany(hundred.map((number) => `${number}:a`))).includes(true));

await serve(submit);
