// bee-queue: jobs, retries, results by pub/sub. Scripts declare keys of several shards.

import assert from 'node:assert/strict';
import { once } from 'node:events';
import Queue from 'bee-queue';
import { hundred, note, serve, url } from './application.mjs';

const queue = new Queue('pollux', { redis: { url } });
queue.on('error', console.error);
const jobs = hundred.map((number) => queue.createJob({ number }));
jobs.push(queue.createJob({ number: 100 }).retries(1));
const results = jobs.map((job) => once(job, 'succeeded'));
assert.equal((await queue.saveAll(jobs)).size, 0);
queue.process(4, async (job) => {
  if (job.options.retries > 0) throw new Error('the first try of this job fails');
  return note('bee-queue', job.data.number);
});
for (const [number, result] of results.entries()) assert.deepEqual(await result, [number * number]);
assert.deepEqual(await queue.checkHealth(), { waiting: 0, active: 0, succeeded: 101, failed: 0, delayed: 0, newestJob: 101 });

await serve((number) => queue.createJob({ number }).save());
