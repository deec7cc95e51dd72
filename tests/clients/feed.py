"""Reads a change feed with the stream commands of redis-py, alone and in a group.

usage: feed.py PORT STREAM     prints the key of the first entry, once for each way
"""

import sys

import redis

port, stream = int(sys.argv[1]), sys.argv[2]
client = redis.Redis(port=port, decode_responses=True, protocol=2)

print(client.xread({stream: "0"}, count=1, block=0)[0][1][0][1]["key"])
client.xgroup_create(stream, "redis-py", "0", mkstream=True)
[(entry_id, fields)] = client.xreadgroup("redis-py", "one", {stream: ">"}, count=1, block=0)[0][1]
groups = {group["name"]: group for group in client.xinfo_groups(stream)}
if groups["redis-py"]["pending"] == 1 and client.xack(stream, "redis-py", entry_id) == 1:
    print(fields["key"])
client.xgroup_destroy(stream, "redis-py")
