// LangGraph.js: the checkpoints of a graph, and a store that is searched by vectors.

import assert from 'node:assert/strict';
import { Annotation, START, StateGraph } from '@langchain/langgraph';
import { RedisSaver } from '@langchain/langgraph-checkpoint-redis';
import { RedisStore } from '@langchain/langgraph-checkpoint-redis/store';
import { createClient } from 'redis';
import { DIMENSIONS, embeddings, hundred, note, serve, url } from './application.mjs';

// LangGraph for Python has indexes of the same names, with other schemas. So this application has a database of its own.
const client = await createClient({ url, database: 1 }).on('error', console.error).connect();
const store = new RedisStore(client, { index: { dims: DIMENSIONS, embed: embeddings, fields: ['text'] } });
await store.setup();
const State = Annotation.Root({ sum: Annotation({ reducer: (a, b) => a + b, default: () => 0 }) });
const graph = new StateGraph(State)
  .addNode('count', () => ({ sum: 1 }))
  .addEdge(START, 'count')
  .compile({ checkpointer: new RedisSaver(client) });

/** @param {number} number */
async function submit(number) {
  const thread = { configurable: { thread_id: `thread-${number}` } };
  await graph.invoke({ sum: number }, thread);
  assert.equal((await graph.invoke({ sum: 0 }, thread)).sum, number + 2);
  const text = `memory ${number}`;
  await store.put(['users', 'ada'], `key${number}`, { text });
  assert.equal((await store.search(['users'], { query: text, limit: 3 }))[0].value.text, text);
  await note('langgraph-js', number);
}

for (const number of hundred) await submit(number);
const history = await Array.fromAsync(graph.getStateHistory({ configurable: { thread_id: 'thread-7' } }));
assert.deepEqual([history.length, history[0].values.sum], [6, 9]);

await serve(submit);
