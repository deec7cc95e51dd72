"""langchain-redis: a vector store with filters, and the history of a chat."""

from langchain_core.embeddings import DeterministicFakeEmbedding
from langchain_redis import RedisChatMessageHistory, RedisVectorStore
from redisvl.query.filter import Tag

import work

WORKERS: list[list[str]] = []
# The history reads FT.INFO only in RESP2, and redis-py 8 speaks RESP3 by default.
HISTORY_URL = f"{work.URL}?protocol=2"
vectors = RedisVectorStore(
    DeterministicFakeEmbedding(size=work.DIMENSIONS),
    index_name="passages",
    redis_url=work.URL,
    metadata_schema=[{"name": "topic", "type": "tag"}],
)


def check() -> None:
    for number in range(100):
        submit(number)
    others = vectors.similarity_search("passage 3", k=5, filter=Tag("topic") == "t1")
    assert [document.metadata["topic"] for document in others] == ["t1"] * 5
    assert len(vectors.max_marginal_relevance_search("passage 3", k=4)) == 4
    history = RedisChatMessageHistory("chat-7", redis_url=HISTORY_URL)
    history.clear()
    assert history.messages == []


def submit(number: int) -> None:
    text = f"passage {number}"
    vectors.add_texts([text], [{"topic": f"t{number % 3}"}])
    assert vectors.similarity_search_with_score(text, k=3)[0][0].page_content == text
    history = RedisChatMessageHistory(f"chat-{number}", redis_url=HISTORY_URL)
    history.add_user_message("question")
    history.add_ai_message(text)
    assert [message.content for message in history.messages] == ["question", text]
    work.note("langchain", number)
