// The shared part of the applications for Node. ../drive.py describes their input and output.

import { hash } from 'node:crypto';
import { createInterface } from 'node:readline';
import Redis from 'ioredis';

export const url = process.env.REDIS_URL;
export const database = new Redis(url);
export const hundred = Array.from({ length: 100 }, (_, number) => number);

export const DIMENSIONS = 16;

/** Stands for a model: equal texts get equal vectors, and other texts get distant vectors. @param {string} text */
const embed = (text) => [...hash('md5', text, 'buffer')].map((byte) => byte - 127.5);
export const embeddings = {
  /** @param {string} text */
  embedQuery: async (text) => embed(text),
  /** @param {string[]} texts */
  embedDocuments: async (texts) => texts.map(embed),
};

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
