"""Django Channels: messages to a group. The scripts of the layer take their keys as arguments."""

import asyncio

from channels_redis.core import RedisChannelLayer

import work

WORKERS: list[list[str]] = []
wait = asyncio.new_event_loop().run_until_complete
# Each layer stands for a server process, and has its own keys.
LAYERS = [RedisChannelLayer(hosts=[work.URL]) for _ in range(4)]


async def chat(number: int) -> None:
    room, message = f"room{number}", {"type": "chat", "number": number}
    members = [(layer, await layer.new_channel()) for layer in LAYERS]
    for layer, channel in members:
        await layer.group_add(room, channel)
    await LAYERS[0].group_send(room, message)
    for layer, channel in members:
        assert await asyncio.wait_for(layer.receive(channel), 30) == message
        await layer.group_discard(room, channel)


def check() -> None:
    for number in range(100):
        submit(number)
    wait(LAYERS[0].send("left", {"type": "chat"}))
    assert work.DATABASE.keys("asgi*")
    wait(LAYERS[0].flush())
    assert not work.DATABASE.keys("asgi*")


def submit(number: int) -> None:
    wait(chat(number))
    work.note("channels", number)
