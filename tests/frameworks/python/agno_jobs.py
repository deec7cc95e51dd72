"""Agno: a knowledge base that is searched by vectors, and by vectors and words together."""

from agno.knowledge.document import Document
from agno.knowledge.embedder import Embedder
from agno.vectordb.redis import RedisDb, SearchType

import work

WORKERS: list[list[str]] = []


class Model(Embedder):
    def get_embedding(self, text: str) -> list[float]:
        return work.embed(text)

    def get_embedding_and_usage(self, text: str) -> tuple[list[float], None]:
        return work.embed(text), None


knowledge = RedisDb("notes", work.URL, embedder=Model(dimensions=work.DIMENSIONS), search_type=SearchType.hybrid)


def check() -> None:
    knowledge.create()
    for number in range(100):
        submit(number)
    # The keyword search of Agno 3.3 fails with any server: RedisVL adds a score that Agno's documents do not take.
    assert knowledge.vector_search("note 7", limit=3)[0].content == "note 7"
    assert knowledge.delete_by_name("name-7")
    assert "note 7" not in [document.content for document in knowledge.search("note 7")]


def submit(number: int) -> None:
    text = f"note {number}"
    knowledge.insert(f"hash-{number}", [Document(text, id=str(number), name=f"name-{number}")])
    # Agno logs an error of the server, and returns no documents.
    assert [document.content for document in knowledge.search(text, limit=3)][:1] == [text]
    work.note("agno", number)
