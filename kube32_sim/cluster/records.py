"""Keep settings among a store's private entries. An entry cannot change, so each new record gets the next number."""

import json
from collections.abc import Mapping
from typing import Any

from kube32_sim.storage.interface import Store


async def add_record(store: Store, prefix: str, record: dict[str, Any]) -> None:
    """Store a record under the next number of a prefix, unless it equals the latest one."""
    number, latest = find_latest_record(await store.read_private(), prefix)
    if record != latest:
        await store.get_or_create_private(f"{prefix}{number + 1}", json.dumps(record).encode)


def find_latest_record(private: Mapping[str, bytes], prefix: str) -> tuple[int, dict[str, Any]]:
    """Return the number and contents of the latest record with a prefix, or `(0, {})` if there is none."""
    number = sum(name.startswith(prefix) for name in private)
    return number, json.loads(private.get(f"{prefix}{number}", b"{}"))
