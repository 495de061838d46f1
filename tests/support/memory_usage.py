"""Detect leaks by counting the simulator's objects, container entries, tasks and file descriptors.

Two counts taken in the same cluster state must be equal, regardless of the churn between them. Bounded caches are
excluded.
"""

import asyncio
import ctypes
import functools
import gc
import os
import re
import sys
import tempfile
from collections import Counter, deque
from collections.abc import Iterator, Mapping
from typing import Any

from kube32_sim.apimachinery.resources import ResourceTable
from kube32_sim.apimachinery.util import caches
from kube32_sim.apimachinery.util.caches import ENTRY_BYTES, ContentCache
from kube32_sim.kestrel.ranking import Ranking
from kube32_sim.storage.objects import DecodeCache

PROJECT_PACKAGES = ("kube32_sim", "kube32_controllers")
MAX_DEPTH = 4  # nesting depth up to which containers are counted
_CONTAINERS = (dict, list, set, frozenset, deque, bytearray)
_CACHE = type(functools.lru_cache(lambda: None))
NUMBER = re.compile(r"\d+")

BOUNDED = re.compile(
    "|".join(
        re.escape(name)
        for name in (
            "kube32_sim.apimachinery.clock.timers.PeriodicTimerQueue._",
            "kube32_sim.apimachinery.clock.timers.TimerQueue._",  # cancelled timers, until they are the majority
            "kube32_sim.kestrel.nodes.NodeTable._journal",  # 1,024 entries plus a few per node
            "kube32_sim.apimachinery.managedfields.shapes.Shape.element_cache",  # a size-limited cache
            "kube32_sim.apimachinery.resources.ResourceTable._removed",  # resources.MAX_REMOVED_TYPES
            "kube32_controllers.common.garbage_collector.GarbageCollector._absent_owners",  # pruned at a threshold
            "kube32_sim.client.runtime.recorder.EventRecorder._entries",  # one hour of events
            "kube32_sim.client.runtime.recorder.EventRecorder._entries",
            "kube32_sim.client.runtime.recorder._CachedEvent",
            "kube32_sim.client.runtime.controller.Emit",
            "kube32_sim.apimachinery.resources.ResourceType",  # referenced by ResourceTable._removed
            "kube32_sim.apimachinery.resources.Subresource",
            "kube32_sim.apimachinery.strategy.Strategy",
            "kube32_sim.apiserver.metrics.requests.",  # one series per verb, resource, scope and code
            "kube32_sim.apimachinery.paths.Endpoint",  # the keys of those series
            "kube32_sim.storage.watch.WatchBroadcaster.events_sent",  # one counter per resource
        )
    )
)
"""Names that may grow up to their own limit and are therefore not compared."""

Census = Counter[str]


def census() -> Census:
    """Count objects by class, container entries by attribute (`[]` if nested), unbounded caches and tasks."""
    gc.unfreeze()
    _clear_bounded_caches()
    gc.collect()
    counts: Census = Counter()
    for obj in gc.get_objects():
        kind = type(obj)
        if kind is _CACHE:
            if obj.cache_info().maxsize is None:
                counts[f"cache {obj.__module__}.{getattr(obj, '__qualname__', '')}"] += obj.cache_info().currsize
        elif str(kind.__module__).partition(".")[0] in PROJECT_PACKAGES:
            name = f"{kind.__module__}.{kind.__qualname__}"
            counts[name] += 1
            for attribute, value in _attributes(obj):
                _count(f"{name}.{attribute}", value, counts)
    for name in [name for name in sys.modules if name.partition(".")[0] in PROJECT_PACKAGES]:
        for attribute, value in vars(sys.modules[name]).items():
            _count(f"{name}:{attribute}", value, counts)
    for task in asyncio.all_tasks():
        counts[f"task {NUMBER.sub('N', task.get_name())}"] += 1
    counts["file descriptors"] = len(os.listdir("/proc/self/fd"))
    return counts


def _clear_bounded_caches() -> None:
    for obj in gc.get_objects():
        if type(obj) is _CACHE and obj.cache_info().maxsize is not None:
            obj.cache_clear()
        elif type(obj) is caches._ResultCache:
            obj.clear()
        elif type(obj) is ContentCache:  # test_shared_caches.py checks its size limit.
            obj._free_bytes += sum(ENTRY_BYTES + len(result) for result in obj._results.values())
            obj._results.clear()
        elif type(obj) is DecodeCache:
            for stored in tuple(obj._sizes):
                obj.discard(stored)
        elif type(obj) is ResourceTable:
            for cache in obj._caches:  # routes and write plans, at most one per served type and verb
                cache.clear()
        elif type(obj) is Ranking:
            assert len(obj._heap) <= 2 * len(obj._results) + 64, "too many stale heap entries"
            obj._rebuild_heap()


def _attributes(obj: Any) -> Iterator[tuple[str, Any]]:
    yield from vars(obj).items() if hasattr(obj, "__dict__") else ()
    for kind in type(obj).__mro__:
        for name in _slots(kind):
            value = getattr(obj, name, None)
            if value is not None:
                yield name, value


def _slots(kind: type) -> tuple[str, ...]:
    slots = kind.__dict__.get("__slots__", ())
    return (slots,) if isinstance(slots, str) else tuple(slots)


def _count(name: str, value: Any, counts: Census, depth: int = MAX_DEPTH) -> None:
    if not isinstance(value, _CONTAINERS) or depth == 0:
        return
    counts[name] += len(value)
    for inner in value.values() if isinstance(value, dict) else value:
        if isinstance(inner, (*_CONTAINERS, tuple)):
            _count(f"{name}[]", inner, counts, depth - 1)


def changed_counts(before: Mapping[str, int], after: Mapping[str, int]) -> dict[str, tuple[int, int]]:
    """Return `{name: (before, after)}` for every changed count that is not `BOUNDED`."""
    names = sorted(name for name in before.keys() | after.keys() if not BOUNDED.match(name))
    pairs = {name: (before.get(name, 0), after.get(name, 0)) for name in names}
    return {name: (old, new) for name, (old, new) in pairs.items() if old != new}


def resident_bytes() -> int:
    """Return the resident set size in bytes, minus the unpredictable free space in Python's arenas."""
    gc.collect()
    ctypes.CDLL(None).malloc_trim(0)
    with open("/proc/self/statm") as file:
        return int(file.read().split()[1]) * os.sysconf("SC_PAGE_SIZE") - _free_arena_bytes()


def _free_arena_bytes() -> int:
    """Return the free bytes in Python's allocator arenas, which Python reports only on stderr."""
    with tempfile.TemporaryFile() as file:
        stderr = os.dup(2)
        os.dup2(file.fileno(), 2)
        try:
            sys._debugmallocstats()
        finally:
            os.dup2(stderr, 2)
            os.close(stderr)
        file.seek(0)
        text = file.read().decode()
    matches = re.findall(
        r"^(?:# bytes in available blocks|\d+ unused pools \* .*?)\s+=\s+([\d,]+)$", text, re.MULTILINE
    )
    assert len(matches) == 2, text
    return sum(int(number.replace(",", "")) for number in matches)


class _Mallinfo(ctypes.Structure):
    """glibc's `struct mallinfo2`."""

    _names = "arena ordblks smblks hblks hblkhd usmblks fsmblks uordblks fordblks keepcost"
    _fields_ = [(name, ctypes.c_size_t) for name in _names.split()]


def in_use() -> tuple[int, int]:
    """Return the bytes in use by malloc and the number of live Python blocks. Both are steadier than RSS."""
    gc.collect()
    library = ctypes.CDLL(None)
    library.mallinfo2.restype = _Mallinfo
    info = library.mallinfo2()
    return info.uordblks + info.hblkhd, sys.getallocatedblocks()
