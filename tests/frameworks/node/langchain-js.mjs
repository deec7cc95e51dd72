// LangChain.js: a vector store, with node-redis 4. That client reads FT.INFO by position.

import assert from 'node:assert/strict';
import { RedisVectorStore } from '@langchain/redis';
import { createClient } from 'redis';
import { embeddings, hundred, note, serve, url } from './application.mjs';

const redisClient = await createClient({ url }).on('error', console.error).connect();
const store = new RedisVectorStore(embeddings, { redisClient, indexName: 'pages' });

/** @param {number} number */
async function submit(number) {
  const pageContent = `page ${number}`;
  await store.addDocuments([{ pageContent, metadata: { topic: `t${number % 3}` } }]);
  assert.equal((await store.similaritySearch(pageContent, 3))[0].pageContent, pageContent);
  await note('langchain-js', number);
}

for (const number of hundred) await submit(number);
// LangChain.js escapes the quotes of the metadata, which makes one word of each name and its value.
const others = await store.similaritySearch('page 3', 5, '*t1*');
assert.deepEqual(others.map(({ metadata }) => metadata.topic), Array(5).fill('t1'));
assert.equal(Number((await redisClient.ft.info('pages')).numDocs), 100);

await serve(submit);
