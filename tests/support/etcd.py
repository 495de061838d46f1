"""Run a real etcd on free loopback ports."""

import os
import signal
import subprocess
from collections.abc import AsyncIterator, Iterator, Sequence
from contextlib import asynccontextmanager, closing, contextmanager
from http.client import HTTPConnection, HTTPException
from itertools import count
from pathlib import Path
from typing import TYPE_CHECKING

from tests.support.loop_time import pace_event_loop
from tests.support.ports import reserve_port
from tests.support.programs import ETCD
from tests.support.waiting import WAIT_TIMEOUT, until

if TYPE_CHECKING:
    from kube32_sim.storage.etcd.store import EtcdStore  # Importing gRPC is slow.


class Etcd:
    """An etcd process that can be killed and restarted with the same data.

    Args:
        tls: The TLS flags.
        executable: The etcd to run instead of the pinned version.
        fsync: Flush each commit to disk.
    """

    def __init__(self, directory: Path, tls: Sequence[str] = (), *, executable: str = "", fsync: bool = True) -> None:
        self.directory = directory
        self._tls, self._executable, self._fsync = tls, executable, fsync
        self.port, self._peer, self._health = reserve_port(), reserve_port(), reserve_port()
        self.members = [self]
        self._process: subprocess.Popen[bytes] | None = None

    @property
    def endpoint(self) -> tuple[str, int]:
        return "127.0.0.1", self.port

    @property
    def url(self) -> str:
        return f"etcd://127.0.0.1:{self.port}"

    def start(self) -> None:
        """Start all `members` of this etcd's cluster that are not running, and wait until this one is healthy."""
        peers = ",".join(f"{member.port}=http://127.0.0.1:{member._peer}" for member in self.members)
        for member in self.members:
            if member._process is None:
                member._spawn(peers)
        until(self._is_healthy, "etcd is healthy")

    def restore(self, backup: Path) -> None:
        """Create the data directory from the file of `etcdctl snapshot save`."""
        peer = f"http://127.0.0.1:{self._peer}"
        run_etcdctl(
            *("snapshot", "restore", str(backup), "--name", str(self.port), "--data-dir", str(self.directory / "data")),
            *("--initial-cluster", f"{self.port}={peer}", "--initial-advertise-peer-urls", peer),
        )

    def _spawn(self, peers: str) -> None:
        client = f"http{'s' * bool(self._tls)}://127.0.0.1:{self.port}"
        peer = f"http://127.0.0.1:{self._peer}"
        with (self.directory / "etcd.log").open("ab") as log:
            self._process = subprocess.Popen(
                [
                    self._executable or ETCD.path(),
                    f"--unsafe-no-fsync={not self._fsync}",
                    *("--name", str(self.port), "--data-dir", str(self.directory / "data")),
                    *("--listen-client-urls", client, "--advertise-client-urls", client),
                    *("--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer),
                    *("--listen-metrics-urls", f"http://127.0.0.1:{self._health}"),  # Serves /health without TLS.
                    *self._tls,
                    *("--initial-cluster", peers, "--logger", "zap", "--log-level", "warn"),
                ],
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
            )

    def _is_healthy(self) -> bool:
        """Return whether etcd has a leader, which happens well after it starts listening."""
        assert self._process is not None
        assert self._process.poll() is None, (self.directory / "etcd.log").read_text(errors="replace")
        try:
            with closing(HTTPConnection("127.0.0.1", self._health, timeout=WAIT_TIMEOUT)) as connection:
                connection.request("GET", "/health")
                return connection.getresponse().status == 200
        except OSError, HTTPException:
            return False

    def kill(self) -> None:
        """Kill etcd with SIGKILL."""
        if self._process is not None:
            self._process.kill()
            self._process.wait()
            self._process = None

    def pause(self) -> None:
        """Suspend etcd and wait until it has stopped."""
        os.kill(self.pid, signal.SIGSTOP)
        os.waitpid(self.pid, os.WUNTRACED)

    def resume(self) -> None:
        os.kill(self.pid, signal.SIGCONT)

    @property
    def pid(self) -> int:
        assert self._process is not None
        return self._process.pid


def run_etcdctl(*arguments: str) -> bytes:
    command = [Path(ETCD.path()).with_name("etcdctl"), *arguments]
    return subprocess.run(command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, check=True).stdout


@contextmanager
def running_etcd(
    directory: Path, tls: Sequence[str] = (), *, executable: str = "", fsync: bool = True
) -> Iterator[Etcd]:
    etcd = Etcd(directory, tls, executable=executable, fsync=fsync)
    try:
        etcd.start()
        yield etcd
    finally:
        etcd.kill()


class Stores:
    """Stores that share one etcd prefix, as replicas do."""

    def __init__(self, etcd: Etcd, prefix: str) -> None:
        self.etcd = etcd
        self.prefix = prefix
        self._open: list[EtcdStore] = []

    async def open(self, **options: float) -> EtcdStore:
        """Open another store with its own resource table and clock."""
        from kube32_sim.apimachinery.clock.real import RealClock
        from kube32_sim.apis.builtin import build_builtin_table
        from kube32_sim.storage.etcd.store import EtcdStore

        store = await EtcdStore.open(build_builtin_table(), RealClock(), [self.etcd.endpoint], self.prefix, **options)
        store._etcd.timeout = WAIT_TIMEOUT
        self._open.append(store)
        return store

    async def wait_until_all_synced(self) -> None:
        """Wait until all stores have reached the newest revision among them."""
        newest = max(store.revision for store in self._open)
        for store in self._open:
            assert await store.wait_until_synced(newest, WAIT_TIMEOUT), "a store did not catch up"

    async def close(self) -> None:
        while self._open:
            await self._open.pop().close()


_PREFIXES = count()


def fresh_prefix() -> str:
    """Return an unused key prefix."""
    return f"/test-{os.getpid()}-{next(_PREFIXES)}"


@asynccontextmanager
async def stores_on(etcd: Etcd) -> AsyncIterator[Stores]:
    """Yield a store group on an unused prefix, and close it afterwards."""
    pace_event_loop()
    stores = Stores(etcd, fresh_prefix())
    try:
        yield stores
    finally:
        await stores.close()
