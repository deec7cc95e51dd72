"""LlamaIndex: a vector store with filters."""

from llama_index.core.schema import NodeRelationship, RelatedNodeInfo, TextNode
from llama_index.core.vector_stores import MetadataFilter, MetadataFilters, VectorStoreQuery
from llama_index.vector_stores.redis import RedisVectorStore

import work

WORKERS: list[list[str]] = []
# The default schema has vectors of 1536 numbers.
REPEATS = 1536 // work.DIMENSIONS
store = RedisVectorStore(redis_url=work.URL)


def nearest(text: str, filters: MetadataFilters | None = None) -> list[str]:
    query = VectorStoreQuery(query_embedding=work.embed(text) * REPEATS, similarity_top_k=3, filters=filters)
    return [node.text for node in store.query(query).nodes]


def check() -> None:
    for number in range(100):
        submit(number)
    assert nearest("chunk 3", MetadataFilters(filters=[MetadataFilter(key="doc_id", value="file-7")])) == ["chunk 7"]
    store.delete("file-7")
    assert "chunk 7" not in nearest("chunk 7")


def submit(number: int) -> None:
    text, source = f"chunk {number}", {NodeRelationship.SOURCE: RelatedNodeInfo(node_id=f"file-{number}")}
    store.add([TextNode(text=text, embedding=work.embed(text) * REPEATS, relationships=source)])
    assert nearest(text)[0] == text
    work.note("llama", number)
