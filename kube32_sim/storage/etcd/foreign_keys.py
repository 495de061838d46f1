"""Find out whether other programs use an etcd. A compaction would discard the history of their keys too."""

from kube32_sim.storage.etcd import requests
from kube32_sim.storage.etcd.connection import EtcdConnection

_UNBOUNDED = b"\0"  # As the start and the end of a range, this selects all keys.


async def find_foreign_key(etcd: EtcdConnection) -> str | None:
    """Return the first key that is under no simulator's prefix, if any."""
    start = _UNBOUNDED
    while kvs := (await etcd.get_range(requests.build_page_request(start, _UNBOUNDED, 0, 1))).kvs:
        # A simulator's first key is PREFIX/clock or PREFIX/format.
        key: bytes = kvs[0].key
        prefix, slash, _ = key.rpartition(b"/")
        marker = await etcd.get_range(requests.build_key_request(prefix + b"/format", with_value=True))
        if not (slash and marker.kvs and marker.kvs[0].value.isdigit()):
            return key.decode(errors="replace")
        start = prefix + b"0"  # "0" follows "/"
    return None
