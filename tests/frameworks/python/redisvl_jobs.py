"""RedisVL: an index with graphs of vectors, hybrid queries, and the semantic cache."""

from redisvl.extensions.cache.llm import SemanticCache
from redisvl.index import SearchIndex
from redisvl.query import (
    AggregateHybridQuery,
    CountQuery,
    HybridQuery,
    MultiVectorQuery,
    TextQuery,
    Vector,
    VectorQuery,
    VectorRangeQuery,
)
from redisvl.query.filter import Num, Tag
from redisvl.utils.vectorize import CustomVectorizer

import work

WORKERS: list[list[str]] = []
FIELDS = [
    {"name": "title", "type": "text"},
    {"name": "shelf", "type": "tag"},
    {"name": "pages", "type": "numeric"},
    {"name": "vector", "type": "vector", "attrs": {"dims": work.DIMENSIONS, "algorithm": "hnsw"}},
    {"name": "cover", "type": "vector", "attrs": {"dims": work.DIMENSIONS, "algorithm": "flat"}},
]
index = SearchIndex.from_dict(
    {"index": {"name": "books", "prefix": "book", "storage_type": "json"}, "fields": FIELDS}, redis_url=work.URL
)
cache = SemanticCache("answers", redis_url=work.URL, vectorizer=CustomVectorizer(work.embed), ttl=3600)


def check() -> None:
    index.create()
    for number in range(100):
        submit(number)
    assert SearchIndex.from_existing("books", redis_url=work.URL).schema.field_names == index.schema.field_names
    assert index.query(CountQuery((Tag("shelf") == "s-1") & (Num("pages") < 10))) == 3
    probe = work.embed("volume 7")
    for query in (
        TextQuery("volumes 7", "title", stopwords=None, return_fields=["pages"]),
        VectorRangeQuery(probe, "vector", ["pages"], distance_threshold=0.01),
        AggregateHybridQuery("7", "title", probe, "vector", stopwords=None, return_fields=["pages"]),
        TextQuery("volume 7", "title", text_scorer="TFIDF", in_order=True, stopwords=None, return_fields=["pages"]),
        HybridQuery("7", "title", probe, "vector", stopwords=None, return_fields=["pages"]),
        HybridQuery(
            "7",
            "title",
            probe,
            "vector",
            filter_expression=Tag("shelf") == "s-1",
            combination_method="LINEAR",
            yield_combined_score_as="score",
            stopwords=None,
            return_fields=["pages"],
        ),
        MultiVectorQuery(
            [Vector(vector=probe, field_name="vector"), Vector(vector=work.embed("cover 7"), field_name="cover")],
            return_fields=["pages"],
        ),
    ):
        assert index.query(query)[0]["pages"] == "7", query
    assert cache.check("another question") == []
    cache.clear()
    assert cache.check("question 7") == []


def submit(number: int) -> None:
    title, shelf = f"volume {number}", f"s-{number % 3}"
    vectors = {"vector": work.embed(title), "cover": work.embed(f"cover {number}")}
    index.load([{"title": title, "shelf": shelf, "pages": number, **vectors}], id_field="pages")
    assert index.query(VectorQuery(work.embed(title), "vector", ["title"], Tag("shelf") == shelf))[0]["title"] == title
    cache.store(f"question {number}", title)
    assert cache.check(f"question {number}")[0]["response"] == title
    work.note("redisvl", number)
