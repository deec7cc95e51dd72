"""LangGraph: a graph that keeps its state in the checkpointer, and memories in the store."""

import operator
from typing import Annotated, TypedDict

from langgraph.checkpoint.redis import RedisSaver
from langgraph.graph import START, StateGraph
from langgraph.store.redis import RedisStore

import work

WORKERS: list[list[str]] = []


class State(TypedDict):
    steps: Annotated[list[str], operator.add]


saver = RedisSaver(work.URL)
store = RedisStore(
    work.DATABASE, index={"dims": work.DIMENSIONS, "embed": lambda texts: list(map(work.embed, texts)), "fields": ["text"]}
)
builder = StateGraph(State).add_node("answer", lambda state: {"steps": [f"after {len(state['steps'])}"]})
graph = builder.add_edge(START, "answer").compile(checkpointer=saver)


def check() -> None:
    saver.setup()
    store.setup()
    for number in range(100):
        submit(number)
    thread = {"configurable": {"thread_id": "thread-7"}}
    assert len(list(graph.get_state_history(thread))) == 6
    saver.delete_thread("thread-7")
    assert graph.get_state(thread).values == {}
    assert store.list_namespaces(prefix=("users",)) == [("users", f"u{user}") for user in range(3)]
    store.delete(("users", "u1"), "memory-7")
    assert store.get(("users", "u1"), "memory-7") is None


def submit(number: int) -> None:
    thread = {"configurable": {"thread_id": f"thread-{number}"}}
    graph.invoke({"steps": ["first"]}, thread)
    assert graph.invoke({"steps": ["second"]}, thread)["steps"] == ["first", "after 1", "second", "after 3"]
    namespace, key, text = ("users", f"u{number % 3}"), f"memory-{number}", f"likes {number}"
    store.put(namespace, key, {"text": text})
    assert store.get(namespace, key).value == {"text": text}
    assert store.search(namespace, query=text, limit=3)[0].key == key
    work.note("langgraph", number)
