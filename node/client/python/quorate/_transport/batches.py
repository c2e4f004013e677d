"""The limits of a request with many items."""

from collections.abc import Iterable, Iterator
from typing import TypeVar

T = TypeVar("T")

MAX_ITEMS = 1024  # the nodes' limit
MAX_BYTES = 768 << 10  # below nginx's default limit of 1 MB


def split(items: Iterable[tuple[T, bytes]]) -> Iterator[list[tuple[T, bytes]]]:
    """Groups items, each with its JSON, in order. An item above MAX_BYTES gets a batch of its own."""
    batch: list[tuple[T, bytes]] = []
    size = 0
    for item in items:
        if batch and (len(batch) == MAX_ITEMS or size + len(item[1]) > MAX_BYTES):
            yield batch
            batch = []
            size = 0
        batch.append(item)
        size += len(item[1])
    if batch:
        yield batch


def array(batch: list[tuple[T, bytes]]) -> bytes:
    return b"[%b]" % b",".join(text for _, text in batch)
