"""Test the cache of results that clusters share."""

from kube32_sim.apimachinery.util.caches import ENTRY_BYTES, ContentCache


def test_full_cache_drops_the_least_recently_used_result() -> None:
    cache = ContentCache(2 * (ENTRY_BYTES + 1))
    cache.add(b"a", b"1")
    cache.add(b"b", b"2")
    cache.get(b"a")
    cache.add(b"c", b"3")
    assert [cache.get(key) for key in (b"a", b"b", b"c")] == [b"1", None, b"3"]
    cache.add(b"large", bytes(1000))
    assert cache.get(b"large") is None
