// BullMQ: jobs, retries, delays, priorities, flows, rate limits, events, pausing.
// Nearly all that BullMQ does is Lua; its workers wait in BZPOPMIN and its events are a stream.

import assert from 'node:assert/strict';
import { FlowProducer, Queue, QueueEvents, Worker } from 'bullmq';
import { hundred, note, serve, url } from './application.mjs';

const options = { connection: { url } };

const queue = new Queue('pollux', options);
const events = new QueueEvents('pollux', options);
await events.waitUntilReady();
const worker = new Worker(
  'pollux',
  async (job) => {
    if (job.data.failsFirst && job.attemptsMade === 0) throw new Error('the first try of this job fails');
    await job.updateProgress(50);
    return job.name === 'scheduled' ? 0 : note('bullmq', job.data.number);
  },
  { ...options, concurrency: 8 },
);

const jobs = await queue.addBulk(hundred.map((number) => ({ name: 'note', data: { number } })));
jobs.push(await queue.add('retried', { number: 100, failsFirst: true }, { attempts: 3, backoff: { type: 'fixed', delay: 10 } }));
jobs.push(await queue.add('delayed', { number: 101 }, { delay: 500 }));
jobs.push(await queue.add('urgent', { number: 102 }, { priority: 1 }));
for (const [number, job] of jobs.entries()) {
  assert.equal(await job.waitUntilFinished(events, 60_000), number * number);
}

await queue.pause();
const waiting = await queue.add('paused', { number: 103 });
assert.equal(await queue.isPaused(), true);
// Releases of BullMQ differ in where a job waits meanwhile.
const held = await queue.getJobCounts('paused', 'waiting', 'prioritized');
assert.equal(Object.values(held).reduce((sum, count) => sum + count, 0), 1);
await queue.resume();
assert.equal(await waiting.waitUntilFinished(events, 60_000), 103 * 103);

const flow = new FlowProducer(options);
const parents = new Queue('parents', options);
const parentEvents = new QueueEvents('parents', options);
await parentEvents.waitUntilReady();
const parentWorker = new Worker(
  'parents',
  async (job) => Object.values(await job.getChildrenValues()).reduce((sum, value) => sum + value, 0),
  options,
);
const tree = await flow.add({
  name: 'sum',
  queueName: 'parents',
  children: [200, 201, 202].map((number) => ({ name: 'part', queueName: 'pollux', data: { number } })),
});
assert.equal(await tree.job.waitUntilFinished(parentEvents, 60_000), 200 ** 2 + 201 ** 2 + 202 ** 2);

let scheduled = 0;
worker.on('completed', (job) => (scheduled += Number(job.name === 'scheduled')));
await queue.upsertJobScheduler('every', { every: 200, limit: 3 }, { name: 'scheduled', data: { number: 300 } });
while (scheduled < 3) await new Promise((resolve) => worker.once('completed', resolve));

const counts = await queue.getJobCounts('completed', 'failed', 'active', 'waiting', 'delayed');
assert.equal(counts.failed, 0);
assert.equal(counts.active + counts.waiting, 0);
assert.ok(counts.completed >= 109, JSON.stringify(counts));
await queue.obliterate({ force: true });
assert.equal((await queue.getJobCounts('completed')).completed, 0);
await Promise.all([parentWorker.close(), parentEvents.close(), parents.close(), flow.close()]);

await serve((number) => queue.add('note', { number }));
