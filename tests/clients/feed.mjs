// Reads a change feed with the stream commands of ioredis, alone and in a group.
// usage: feed.mjs PORT STREAM     prints the key of the first entry, once for each way

import Redis from 'ioredis'

const [port, stream] = [Number(process.argv[2]), process.argv[3]]
const client = new Redis(port, '127.0.0.1')
const keyOf = ([[, [[, fields]]]]) => fields[fields.indexOf('key') + 1]

console.log(keyOf(await client.xread('COUNT', 1, 'BLOCK', 0, 'STREAMS', stream, '0')))
await client.xgroup('CREATE', stream, 'ioredis', '0', 'MKSTREAM')
const batch = await client.xreadgroup('GROUP', 'ioredis', 'one', 'COUNT', 1, 'BLOCK', 0, 'STREAMS', stream, '>')
if ((await client.xack(stream, 'ioredis', batch[0][1][0][0])) === 1) console.log(keyOf(batch))
await client.xgroup('DESTROY', stream, 'ioredis')
await client.quit()
