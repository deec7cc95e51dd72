// The shared part of the applications for Node. ../drive.py describes their input and output.

import { createInterface } from 'node:readline';
import Redis from 'ioredis';

export const url = process.env.REDIS_URL;
export const database = new Redis(url);
export const hundred = Array.from({ length: 100 }, (_, number) => number);

/** A job. @param {string} framework @param {number} number */
export async function note(framework, number) {
  await database.hincrby(`runs:${framework}`, String(number), 1);
  return number * number;
}

/** @param {(number: number) => Promise<unknown>} submit */
export async function serve(submit) {
  console.log('ok');
  for await (const line of createInterface({ input: process.stdin })) {
    console.log(await submit(Number(line)).then(() => 'ok', (error) => JSON.stringify(String(error))));
  }
}
