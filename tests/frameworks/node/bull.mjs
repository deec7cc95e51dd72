// Bull: jobs, retries, delays, priorities, pausing. Workers wait in BRPOPLPUSH, and scripts build the names of keys.

import assert from 'node:assert/strict';
import Queue from 'bull';
import { hundred, note, serve, url } from './application.mjs';

const queue = new Queue('classic', url);
queue.on('error', console.error);
queue.process(4, async (job) => {
  if (job.data.failsFirst && job.attemptsMade === 0) throw new Error('the first try of this job fails');
  return note('bull', job.data.number);
});

const jobs = await queue.addBulk(hundred.map((number) => ({ data: { number } })));
jobs.push(await queue.add({ number: 100, failsFirst: true }, { attempts: 3, backoff: 10 }));
jobs.push(await queue.add({ number: 101 }, { delay: 500 }));
jobs.push(await queue.add({ number: 102 }, { priority: 1 }));
for (const [number, job] of jobs.entries()) assert.equal(await job.finished(), number * number);

await queue.pause();
const waiting = await queue.add({ number: 103 });
assert.equal(await waiting.getState(), 'paused');
await queue.resume();
assert.equal(await waiting.finished(), 103 * 103);
assert.deepEqual(await queue.getJobCounts(), { waiting: 0, active: 0, completed: 104, failed: 0, delayed: 0, paused: 0 });

await serve((number) => queue.add({ number }));
