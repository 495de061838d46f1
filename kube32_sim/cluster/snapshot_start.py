"""Open the state of a cluster that has `--snapshot`.

A test suite starts one cluster after the other from the same file. So such a cluster starts as a copy of an *image*:
the state of a temporary cluster that has loaded the file, and whose controllers have caught up with it.
"""

import logging
from collections import deque
from collections.abc import Awaitable, Callable
from dataclasses import replace
from functools import lru_cache
from os.path import expanduser
from typing import NamedTuple

from kube32_sim.apimachinery.clock.timestamps import format_rfc3339
from kube32_sim.apimachinery.clock.virtual import VirtualClock
from kube32_sim.apimachinery.mock_defenses.unmocked import is_file, unmocked_os
from kube32_sim.cluster.copy_options import derive_copy_options
from kube32_sim.cluster.initial_state import InitialState, build_clock, clone_state, open_state
from kube32_sim.cluster.snapshot_file import SnapshotFile, read_snapshot_file
from kube32_sim.cluster.store_factory import PendingSnapshot, has_objects
from kube32_sim.options import ServeOptions

log = logging.getLogger(__name__)

_CACHE_SIZE = 4  # files, and images
_MAX_IMAGE_AGE = 600.0  # seconds; each copy of an older image would have more to catch up with, such as expired Events

type TemporaryLoad[T] = Callable[[ServeOptions, SnapshotFile], Awaitable[T]]
"""Loads a file into a temporary cluster with these options, and stops that again."""


class _Image(NamedTuple):
    """A loaded snapshot. `start` is the Unix time of its clock before the snapshot could move that forward."""

    snapshot: SnapshotFile
    options: ServeOptions
    start: float
    state: InitialState


_images: deque[_Image] = deque(maxlen=_CACHE_SIZE)


async def open_snapshot_state(
    options: ServeOptions, *, check: TemporaryLoad[None], build_image: TemporaryLoad[InitialState] | None
) -> tuple[InitialState, SnapshotFile | None]:
    """Return the state, and the file if the cluster has yet to load it. The state's options name no snapshot.

    Args:
        check: Raises OptionError if the file cannot be loaded.
        build_image: Returns the state once the controllers have settled. Without this, no image is kept.

    Raises:
        OptionError: The file cannot be loaded with these options. Nothing has been written to the store.
    """
    path, options = _split_options(options)
    is_in_memory = options.store_config.kind == "memory"
    if build_image and is_in_memory and is_file(path):  # A pipe has other content each time.
        return await _copy_image(path, options, build_image), None

    snapshot = None

    async def prepare_snapshot() -> tuple[ServeOptions, PendingSnapshot]:
        nonlocal snapshot
        snapshot = read_snapshot_file(path)
        completed = snapshot.complete_options(options)
        if not is_in_memory:
            # A refusal would otherwise leave an incomplete store, which accepts no other file, such as a corrected one.
            await check(_derive_temporary_options(completed), snapshot)
        return completed, PendingSnapshot(path, snapshot.compute_digest())

    state = await open_state(options, prepare_snapshot)
    if snapshot is None:
        log.warning("ignoring --snapshot %s, because --store %s already has a cluster", path, options.store)
    elif has_objects(state.store):
        snapshot = replace(snapshot, is_resumed=True)
    return state, snapshot


def _split_options(options: ServeOptions) -> tuple[str, ServeOptions]:
    assert options.snapshot is not None
    return expanduser(options.snapshot), replace(options, snapshot=None)


async def _copy_image(path: str, options: ServeOptions, build_image: TemporaryLoad[InitialState]) -> InitialState:
    status = unmocked_os.stat(path)
    snapshot = _read_version(path, (status.st_dev, status.st_ino, status.st_size, status.st_mtime_ns))
    options = snapshot.complete_options(options)
    clock = build_clock(options)
    image = await _ensure_image(snapshot, _derive_temporary_options(options), clock.now(), build_image)
    if isinstance(clock, VirtualClock):
        clock.jump_forward(image.state.clock.now())
    return replace(await clone_state(options, image.state.store, clock, logs={}), options=options)


@lru_cache(maxsize=_CACHE_SIZE)
def _read_version(path: str, version: object) -> SnapshotFile:
    """Read a file. `version` only serves as a key of the cache."""
    return read_snapshot_file(path)


async def _ensure_image(
    snapshot: SnapshotFile, options: ServeOptions, start: float, build_image: TemporaryLoad[InitialState]
) -> _Image:
    for image in _images:
        if image.snapshot is snapshot and image.options == options and 0 <= start - image.start <= _MAX_IMAGE_AGE:
            return image
    state = await build_image(replace(options, start_time=format_rfc3339(start)), snapshot)
    _images.append(_Image(snapshot, options, start, state))
    return _images[-1]


def _derive_temporary_options(options: ServeOptions) -> ServeOptions:
    """Return the options of a similar cluster that nobody else uses, and whose clock stands still."""
    return replace(derive_copy_options(options, {}), host="127.0.0.1", clock="virtual", clock_speed=1, start_time=None)
