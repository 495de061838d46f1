"""Run each check with its own cluster, against its own copy of a script or against a board."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Literal, Unpack

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.group_resources import NODES
from kube32_sim.apimachinery.meta import get_name
from kube32_sim.apimachinery.util.crashes import BackgroundTaskError
from kube32_sim.apimachinery.util.hosts import get_client_host, list_remote_hosts
from kube32_sim.cluster.engine import Engine
from kube32_sim.options import OptionKeywords, ServeOptions
from kube32_sim.options.serve import FirmwareName
from kube32_sim.testing.kubelet_checks.bench import DEFAULT_LEASE_SECONDS, Bench, CheckError, CheckSkippedError
from kube32_sim.testing.kubelet_checks.checks import BEGIN_WITH_POD, CHECKS, NEED_POD, join
from kube32_sim.testing.kubelet_checks.evidence import (
    describe_failure,
    explain_rejected_write,
    explain_unparsed_request,
)
from kube32_sim.testing.kubelet_checks.script import Script, has_url


@dataclass
class CheckResult:
    """The outcome of a check. The first line of `message` is a summary, and any others are evidence."""

    name: str
    result: Literal["Passed", "Failed", "Skipped"]
    message: str = ""


@dataclass
class _PodStarts:
    """Finds out from the finished checks whether a kubelet starts no pod at all, which is then reported only once."""

    has_started_any: bool = False
    failed_checks: set[str] = field(default_factory=set)

    def record(self, result: CheckResult, bench: Bench) -> None:
        self.has_started_any |= bench.has_started_pod
        if result.result == "Failed" and result.name in BEGIN_WITH_POD:
            self.failed_checks.add(result.name)

    def rules_out(self, name: str) -> bool:
        """Return whether a check needs a pod, and the kubelet has been found to start none."""
        return name in NEED_POD and bool(self.failed_checks) and not self.has_started_any

    def list_repeats(self, names: Sequence[str]) -> list[str]:
        """Return the checks that are ruled out, except for the first of those that have shown why."""
        first = next((name for name in names if name in self.failed_checks), None)
        return [name for name in names if name != first and self.rules_out(name)]


@dataclass
class CheckRunner:
    """One run of checks against a command, whose words may contain `{url}` and `{name}`.

    Attributes:
        timeout: The real seconds to wait for each step, or None for the default.
        jobs: The number of checks at a time, or None for all.
        on_finished: Is called with the name of each check that has run to its end, or is skipped for lack of pods.
    """

    command: list[str]
    timeout: float | None = None
    jobs: int | None = None
    strict: bool = False
    firmware: FirmwareName | None = None
    on_finished: Callable[[str], None] = lambda name: None
    _join_failures: dict[str, str] = field(default_factory=dict, init=False)
    _pod_starts: _PodStarts = field(default_factory=_PodStarts, init=False)
    _has_tried_to_join: asyncio.Event = field(default_factory=asyncio.Event, init=False)

    async def run(self, names: Sequence[str]) -> list[CheckResult]:
        """Return the results in order. A script that does not join, or starts no pod, fails only one check for it."""
        slots = asyncio.Semaphore(self.jobs or len(names))

        async def run_in_turn(name: str) -> CheckResult:
            # A command without {url} may ignore KUBECONFIG too. Do not send a dozen copies of it to another server.
            if name != names[0] and not has_url(self.command):
                await self._has_tried_to_join.wait()
            async with slots:
                return await self._run_check(name)

        async with asyncio.TaskGroup() as group:
            tasks = [group.create_task(run_in_turn(name)) for name in names]
        results = {name: task.result() for name, task in zip(names, tasks, strict=True)}
        results |= {name: CheckResult(name, "Skipped") for name in self._pod_starts.list_repeats(names)}
        if first := next((name for name in names if name in self._join_failures), None):
            message = self._join_failures[first]
            if self.jobs != 1 and any(each.result != "Skipped" for each in results.values()):
                message += "\nHint: another copy of the script did join; if it binds a port or a file, use --jobs 1"
            results[first] = CheckResult(first, "Failed", message)
        return list(results.values())

    async def _run_check(self, name: str) -> CheckResult:
        if self._join_failures:
            return CheckResult(name, "Skipped")
        if self._pod_starts.rules_out(name):
            self.on_finished(name)
            return CheckResult(name, "Skipped")
        async with self._open_bench() as bench:
            try:
                await join(bench)
            except CheckError as error:
                self._join_failures[name] = describe_failure(bench, error)
                return CheckResult(name, "Skipped")
            finally:
                self._has_tried_to_join.set()
            result = await _run_joined_check(name, bench)
            self._pod_starts.record(result, bench)
        self.on_finished(name)
        return result

    @asynccontextmanager
    async def _open_bench(self) -> AsyncIterator[Bench]:
        async with _build_cluster(strict=self.strict, firmware=self.firmware) as cluster:
            with TemporaryDirectory(prefix="kube32-sim-check-", ignore_cleanup_errors=True) as directory:
                script = Script(self.command, cluster.access, Path(directory))
                try:
                    yield Bench(cluster, script, self.timeout)
                finally:
                    await script.kill()


@dataclass
class BoardRunner:
    """One run of checks against a board. They take turns on one address, so the board has to register for each.

    Attributes:
        port: 0 is replaced with the free port that the first cluster picks.
        notify: Is called with each line that the user should see while no board has registered.
    """

    host: str
    port: int
    timeout: float | None = None
    strict: bool = False
    firmware: FirmwareName | None = None
    on_finished: Callable[[str], None] = lambda name: None
    notify: Callable[[str], None] = lambda line: None

    async def run(self, names: Sequence[str]) -> list[CheckResult]:
        """Return the results in order. If the board does not join, that check fails and the later ones are skipped.

        Raises:
            OSError: The address cannot be listened on.
        """
        results = {name: CheckResult(name, "Skipped") for name in names}
        lease_seconds = DEFAULT_LEASE_SECONDS
        pod_starts = _PodStarts()
        for name in names:
            if pod_starts.rules_out(name):
                self.on_finished(name)
                continue
            cluster = _build_cluster(strict=self.strict, firmware=self.firmware, host=self.host, port=self.port)
            async with cluster:
                self.port = cluster.port
                # A board may know this machine by any name, or reach it through a forwarded port.
                cluster.accept_any_host()
                bench = Bench(cluster, None, self.timeout)
                bench.lease_seconds = lease_seconds  # A board with a long Lease is slow to notice the new cluster.
                if name == names[0]:
                    await self._wait_for_board(bench)
                try:
                    await join(bench)
                except CheckError as error:
                    results[name] = CheckResult(name, "Failed", describe_failure(bench, error))
                    break
                results[name] = await _run_joined_check(name, bench)
                pod_starts.record(results[name], bench)
                lease_seconds = bench.lease_seconds
            self.on_finished(name)
        return list(results.values())

    async def _wait_for_board(self, bench: Bench) -> None:
        """Wait without a time limit until a Node exists. No failure ends this wait, so report rejections at once."""
        hosts = list_remote_hosts(self.host) or [get_client_host(self.host)]
        urls = " or ".join(f"http://{host}:{self.port}" for host in hosts)
        self.notify(f"Waiting for a board to register at {urls}")
        reported = set()
        while not await bench.poll(lambda: bench.node, 1):
            error = explain_rejected_write(bench, NODES) or explain_unparsed_request(bench)
            if error and str(error) not in reported:
                reported.add(str(error))
                self.notify(f"Still waiting: {error}")
        self.notify(f"Node {get_name(bench.node)} has registered. The checks take a few minutes...")


def _build_cluster(**fields: Unpack[OptionKeywords]) -> Engine:
    # With this eviction timeout, a node is tainted NoExecute as soon as its Lease expires.
    # A board is on another machine, and a script may run as another user, as in a container.
    options = ServeOptions(nodes=0, clock="real", eviction_timeout=DEFAULT_LEASE_SECONDS, allow_anonymous=True)
    return Engine(options, **fields)


async def _run_joined_check(name: str, bench: Bench) -> CheckResult:
    try:
        await CHECKS[name](bench)
        bench.cluster.clock.crashes.raise_if_crashed()
    except CheckSkippedError as reason:
        return CheckResult(name, "Skipped", str(reason))
    except BackgroundTaskError as error:
        return CheckResult(name, "Failed", str(error))
    except (CheckError, ApiError) as error:  # The check's own request fails if the script deletes its object.
        return CheckResult(name, "Failed", describe_failure(bench, error))
    return CheckResult(name, "Passed")
