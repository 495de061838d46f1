"""A cluster with persistent storage that tests can stop or crash and then restart."""

import shutil
from pathlib import Path
from types import TracebackType
from typing import Any, Literal

from kube32_sim.cluster.engine import Engine
from kube32_sim.options import ServeOptions
from tests.support.boards import with_equal_boards

RestartMode = Literal["stop", "crash"]


class RestartableCluster:
    """A cluster backed by a SQLite file in `directory`. `options` are `ServeOptions` fields."""

    cluster: Engine

    def __init__(self, directory: Path, **options: Any) -> None:
        self._directory = directory
        self._options = {"port": 0, "clock": "virtual", **options}
        self._number = 0

    @property
    def path(self) -> Path:
        return self._directory / f"store-{self._number}"

    async def start(self, **options: Any) -> Engine:
        """Start the cluster. `options` also apply to later restarts."""
        self._options |= options
        self.cluster = Engine(ServeOptions(**{"store": f"sqlite:{self.path}", **with_equal_boards(self._options)}))
        await self.cluster.start()
        return self.cluster

    async def restart(self, mode: RestartMode = "crash", **options: Any) -> Engine:
        """Restart the cluster. A "crash" simulates SIGKILL by copying the durable files before shutdown."""
        old_path, store = self.path, self.cluster.store
        if mode == "crash":
            await store.wait_until_durable(store.revision)
            self._number += 1
            for file in (old_path, old_path.with_name(f"{old_path.name}-wal")):
                if file.exists():
                    shutil.copy(file, file.with_name(file.name.replace(old_path.name, self.path.name)))
        await self.cluster.stop()
        return await self.start(**options)

    async def __aenter__(self) -> RestartableCluster:
        await self.start()
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        await self.cluster.stop()


def contents(cluster: Engine) -> dict[tuple[str, str, str], bytes]:
    """Return the raw bytes of every stored object, keyed by (group, plural, key)."""
    store = cluster.store
    return {
        (*group_resource, stored.key): stored.raw
        for group_resource in store.list_group_resources()
        for stored in store.list_unordered(group_resource)
    }
