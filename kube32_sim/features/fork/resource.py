"""Serve Fork objects. Creating one copies the cluster, and deleting it stops the copy."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Collection, Iterable
from dataclasses import dataclass
from typing import Generic, Protocol, TypeVar

from kube32_sim.apimachinery import errors
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.clock import format_rfc3339, format_rfc3339_micro
from kube32_sim.apimachinery.util.hosts import describe_socket_error
from kube32_sim.apis.sim import GROUP
from kube32_sim.apiserver.registry.interfaces import WriteRequest

KIND = "Fork"
PLURAL = "forks"
PORT_FIELD = "spec.port"
MAX_FORKS = 16  # concurrent forks per cluster, including forks of forks


class ForkHandle(Protocol):
    """A running fork. `revision` and `forked_at` identify the parent state that it was copied from."""

    url: str
    uid: str
    revision: int
    forked_at: float

    async def stop(self) -> None: ...


HandleT = TypeVar("HandleT", bound=ForkHandle)


@dataclass(slots=True)
class ForkQuota:
    """Limit on concurrent forks, shared by a cluster and all of its forks."""

    remaining: int = MAX_FORKS


@dataclass(slots=True)
class _ForkEntry(Generic[HandleT]):
    obj: JsonObject
    handle: HandleT
    stop_task: asyncio.Task[None] | None = None


class ForkResource(Generic[HandleT]):
    """The virtual resource that creates, lists and deletes forks."""

    def __init__(self, factory: Callable[[int], Awaitable[HandleT]], quota: ForkQuota) -> None:
        """Create the resource. `factory` takes a port and returns a listening fork, or raises OSError or ApiError."""
        self._factory = factory
        self._quota = quota
        self._forks: dict[str, _ForkEntry[HandleT]] = {}
        self._pending_names: set[str] = set()
        self._create_tasks: set[asyncio.Task[JsonObject]] = set()
        self._stopped = False

    def list_objects(self) -> Iterable[JsonObject]:
        for name in sorted(self._forks):
            obj = self._forks[name].obj
            yield {**obj, "metadata": dict(obj["metadata"])}

    def get_handle(self, name: str) -> HandleT:
        """Return the fork with this name, or raise KeyError."""
        return self._forks[name].handle

    async def post(self, request: WriteRequest, obj: JsonObject) -> JsonObject:
        raise errors.path_not_found()  # the type has no subresources

    def get_pending_names(self) -> Collection[str]:
        return self._pending_names

    async def create(self, request: WriteRequest, obj: JsonObject) -> JsonObject:
        port = self._parse_port(request.name, obj.get("spec") or {})
        if request.name in self._pending_names:
            raise errors.already_exists(GROUP, PLURAL, request.name)
        if self._quota.remaining <= 0:
            reason = f"the limit of {MAX_FORKS} forks has been reached; delete one first"
            raise errors.conflict(GROUP, PLURAL, request.name, reason)
        obj = {"metadata": obj["metadata"], "spec": {"port": port}}
        if request.dry_run:
            return obj
        self._pending_names.add(request.name)
        self._quota.remaining -= 1
        # Shield the task, so that a client disconnect cannot leave a partially created fork.
        task = asyncio.get_running_loop().create_task(self._create_fork(request.name, obj, port), name="fork")
        self._create_tasks.add(task)
        task.add_done_callback(self._create_tasks.discard)
        return await asyncio.shield(task)

    async def _create_fork(self, name: str, obj: JsonObject, port: int) -> JsonObject:
        try:
            handle = await self._factory(port)
        except BaseException as error:
            self._quota.remaining += 1
            if isinstance(error, OSError):
                reason = describe_socket_error(error) or str(error)
                field_error = errors.invalid_value(
                    PORT_FIELD, port, f"cannot listen on this port: {reason}; use 0 for any free port"
                )
                raise errors.invalid(GROUP, KIND, name, [field_error]) from error
            raise
        finally:
            self._pending_names.discard(name)
        if self._stopped:
            await handle.stop()
            raise errors.service_unavailable("the server is stopping; nothing was forked")
        obj["metadata"] |= {"uid": handle.uid, "creationTimestamp": format_rfc3339(handle.forked_at)}
        obj["status"] = {
            "server": handle.url,
            "revision": str(handle.revision),
            "forkedAt": format_rfc3339_micro(handle.forked_at),
        }
        self._forks[name] = _ForkEntry(obj, handle)
        return {**obj, "metadata": dict(obj["metadata"])}

    async def delete(self, request: WriteRequest) -> None:
        """Stop a fork and wait until its port is released."""
        await asyncio.shield(self._schedule_stop(request.name))

    def _schedule_stop(self, name: str) -> asyncio.Task[None]:
        fork = self._forks[name]
        if fork.stop_task is None:
            fork.stop_task = asyncio.get_running_loop().create_task(
                self._stop_fork(name, fork), name=f"stop fork {name}"
            )
        return fork.stop_task

    async def _stop_fork(self, name: str, fork: _ForkEntry[HandleT]) -> None:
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
    def _parse_port(name: str, spec: JsonObject) -> int:
        port: int = spec.get("port") or 0
        if not 0 <= port <= 65535:
            field_error = errors.invalid_value(
                PORT_FIELD, port, "must be between 0 and 65535, inclusive; use 0 for any free port"
            )
            raise errors.invalid(GROUP, KIND, name, [field_error])
        return port
