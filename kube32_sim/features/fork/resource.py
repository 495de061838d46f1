"""The forks of a cluster as objects of the API: making one takes a branch of everything, removing it ends that."""

from __future__ import annotations

import asyncio
import errno
import os
from collections.abc import Awaitable, Callable, Collection, Iterable
from dataclasses import dataclass
from typing import Generic, Protocol, TypeVar

from kube32_sim.apimachinery import errors
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.clock import rfc3339, rfc3339_micro
from kube32_sim.apis.sim import GROUP
from kube32_sim.apiserver.registry.interfaces import WriteRequest

KIND, PLURAL, PORT_FIELD = "Fork", "forks", "spec.port"
MAX_FORKS = 16
"""Forks of one process at a time, those of forks among them."""


class ForkHandle(Protocol):
    """What a fork stands for.  url: where it is served.  uid: of the fork.  revision, moment: where it begins."""

    url: str
    uid: str
    revision: int
    forked_at: float

    async def stop(self) -> None: ...


B = TypeVar("B", bound=ForkHandle)


@dataclass(slots=True)
class ForkQuota:
    """For how many more there is room, shared by a cluster and all forks of it."""

    remaining: int = MAX_FORKS


@dataclass(slots=True)
class _ForkEntry(Generic[B]):
    obj: JsonObject
    handle: B
    stop_task: asyncio.Task[None] | None = None


class ForkResource(Generic[B]):
    """An `apiserver.registry.virtual_resources.VirtualResource` of which clients make and remove objects
    (`apiserver.registry.virtual_resources.CreatableResource`)."""

    def __init__(self, make: Callable[[int], Awaitable[B]], quota: ForkQuota) -> None:
        """make: (port) -> a branch from this moment on, which listens; raises OSError where it cannot, ApiError."""
        self._factory = make
        self._quota = quota
        self._forks: dict[str, _ForkEntry[B]] = {}
        self._pending_names: set[str] = set()
        self._create_tasks: set[asyncio.Task[JsonObject]] = set()
        self._stopped = False

    def objects(self) -> Iterable[JsonObject]:
        for name in sorted(self._forks):
            obj = self._forks[name].obj
            yield {**obj, "metadata": dict(obj["metadata"])}

    def get_handle(self, name: str) -> B:
        """KeyError where there is none of the name."""
        return self._forks[name].handle

    async def post(self, request: WriteRequest, obj: JsonObject) -> JsonObject:
        raise errors.path_not_found()  # the type has no subresources

    def pending_names(self) -> Collection[str]:
        return self._pending_names

    async def create(self, request: WriteRequest, obj: JsonObject) -> JsonObject:
        port = self._port(request.name, obj.get("spec") or {})
        if request.name in self._pending_names:
            raise errors.already_exists(GROUP, PLURAL, request.name)
        if self._quota.remaining <= 0:
            reason = f"there are {MAX_FORKS} forks already, the most that there may be; delete one first"
            raise errors.conflict(GROUP, PLURAL, request.name, reason)
        obj = {"metadata": obj["metadata"], "spec": {"port": port}}
        if request.dry_run:
            return obj
        self._pending_names.add(request.name)
        self._quota.remaining -= 1
        # A task of its own: nothing is left half done where the client hangs up.
        making = asyncio.get_running_loop().create_task(self._create_fork(request.name, obj, port), name="fork")
        self._create_tasks.add(making)
        making.add_done_callback(self._create_tasks.discard)
        return await asyncio.shield(making)

    async def _create_fork(self, name: str, obj: JsonObject, port: int) -> JsonObject:
        try:
            branch = await self._factory(port)
        except BaseException as error:
            self._quota.remaining += 1
            if isinstance(error, OSError):
                reason = os.strerror(error.errno or errno.EADDRNOTAVAIL)
                failure = errors.invalid_value(PORT_FIELD, port, f"cannot listen there: {reason}; 0 takes a free one")
                raise errors.invalid(GROUP, KIND, name, [failure]) from error
            raise
        finally:
            self._pending_names.discard(name)
        if self._stopped:
            await branch.stop()
            raise errors.unavailable("the server is stopping; nothing was forked")
        obj["metadata"] |= {"uid": branch.uid, "creationTimestamp": rfc3339(branch.forked_at)}
        obj["status"] = {
            "server": branch.url,
            "revision": str(branch.revision),
            "forkedAt": rfc3339_micro(branch.forked_at),
        }
        self._forks[name] = _ForkEntry(obj, branch)
        return {**obj, "metadata": dict(obj["metadata"])}

    async def delete(self, request: WriteRequest) -> None:
        """When it answers everything of the fork has ended, and its port is free."""
        await asyncio.shield(self._schedule_stop(request.name))

    def _schedule_stop(self, name: str) -> asyncio.Task[None]:
        fork = self._forks[name]
        if fork.stop_task is None:
            fork.stop_task = asyncio.get_running_loop().create_task(
                self._stop_fork(name, fork), name=f"end of fork {name}"
            )
        return fork.stop_task

    async def _stop_fork(self, name: str, fork: _ForkEntry[B]) -> None:
        try:
            await fork.handle.stop()
        finally:
            del self._forks[name]
            self._quota.remaining += 1

    async def stop(self) -> None:
        self._stopped = True
        await asyncio.gather(*self._create_tasks, return_exceptions=True)
        await asyncio.gather(*map(self._schedule_stop, tuple(self._forks)))

    @staticmethod
    def _port(name: str, spec: JsonObject) -> int:
        port: int = spec.get("port") or 0
        if not 0 <= port <= 65535:
            failure = errors.invalid_value(
                PORT_FIELD, port, "must be between 0 and 65535, inclusive; 0 takes a free one"
            )
            raise errors.invalid(GROUP, KIND, name, [failure])
        return port
