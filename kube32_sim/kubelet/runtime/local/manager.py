"""Hold a cluster's rules for local programs, and keep track of their processes and files."""

from __future__ import annotations

import asyncio
import signal
from collections.abc import Iterable, Sequence

from kube32_sim.apimachinery.group_resources import CONFIG_MAPS, SECRETS
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.clock import Clock
from kube32_sim.apis.sim.container_behaviors import matches_container
from kube32_sim.client.kubeconfig import Access
from kube32_sim.kubelet.runtime.local.files import Workspace
from kube32_sim.kubelet.runtime.local.process import LaunchError, SupervisedProcess
from kube32_sim.kubelet.runtime.local.program import LocalProgram
from kube32_sim.kubelet.runtime.local.rules import LocalRule
from kube32_sim.kubelet.runtime.local.supervisor import remove_tree
from kube32_sim.kubelet.runtime.pod_handle import PodHandle
from kube32_sim.kubelet.runtime.program import ProgramListener
from kube32_sim.kubelet.runtime.records import AttemptRecord
from kube32_sim.kubelet.runtime.volumes import WritableVolume
from kube32_sim.storage.interface import Store
from kube32_sim.storage.objects import Event

MAX_PROGRAMS = 64  # at the same time, in one cluster


class LocalPrograms:
    """The local programs of one cluster. It is their `Host`. Forks and previews have none.

    Attributes:
        access: The server's address and CA, without credentials.
        unused_rules: The rules that have applied to no container so far.
    """

    def __init__(self, clock: Clock, store: Store, server: str, ca: bytes | None) -> None:
        self.access = Access(server, ca=ca)
        self._clock = clock
        self._rules: list[LocalRule] = []
        self.unused_rules: list[LocalRule] = []
        self._running: dict[LocalProgram, None] = {}
        self._killed: set[asyncio.Task[None]] = set()
        self._workspace: Workspace | None = None
        self._janitor: SupervisedProcess | None = None
        self._unsubscribe = store.subscribe(self._on_data_changed, [CONFIG_MAPS, SECRETS])

    @property
    def has_running(self) -> bool:
        return bool(self._running)

    @property
    def needs_real_time(self) -> bool:
        """Whether the clock must not run faster than real time, because a program could miss a deadline."""
        return any(program.needs_real_time for program in self._running)

    def add_rules(self, rules: Sequence[LocalRule]) -> None:
        """Add rules that take precedence over the earlier ones. Among them, the first match applies."""
        self._rules[:0] = rules
        self.unused_rules += rules

    def find_rule(self, pod: JsonObject, container: JsonObject) -> LocalRule | None:
        return next((rule for rule in self._rules if matches_container(rule.match, pod, container)), None)

    def create_program(self, owner: PodHandle, record: AttemptRecord, listener: ProgramListener) -> LocalProgram:
        self.unused_rules = [rule for rule in self.unused_rules if rule != record.local_rule]
        return LocalProgram(self, owner, record, listener)

    def register(self, program: LocalProgram) -> Workspace:
        """Count a program that is starting, and return the place for its files. Raise LaunchError at the limit."""
        if len(self._running) >= MAX_PROGRAMS:
            raise LaunchError(f"{MAX_PROGRAMS} local programs are already running, which is the limit")
        if self._workspace is None:
            self._workspace = Workspace()
        if self._janitor is None:  # Volumes exist even while no program, and hence no other supervisor, is running.
            self._janitor = SupervisedProcess(self._workspace.path)
        self._running[program] = None
        return self._workspace

    def unregister(self, program: LocalProgram, ending: asyncio.Task[None]) -> None:
        """Record that a program has been killed. `ending` finishes when its processes and files are gone."""
        del self._running[program]
        self._killed.add(ending)
        ending.add_done_callback(self._killed.discard)

    async def wait_for_killed(self) -> None:
        """Wait until the processes of the containers that have ended are gone."""
        if self._killed:
            await asyncio.wait(self._killed)

    def remove_volumes(self, volumes: Iterable[WritableVolume]) -> None:
        """Delete the files of volumes that have ended with their pod."""
        if self._workspace is not None:
            self._clock.spawn(self._remove_volumes(self._workspace, list(volumes)), "removal of local volumes")

    async def _remove_volumes(self, workspace: Workspace, volumes: list[WritableVolume]) -> None:
        await self.wait_for_killed()
        workspace.remove_volumes(volumes)

    async def stop(self) -> None:
        """Kill all programs and remove their files. Stop the kubelets first."""
        self._unsubscribe()
        for program in tuple(self._running):
            program.kill()
        await self.wait_for_killed()
        if self._workspace is not None:
            remove_tree(self._workspace.path)
        if self._janitor is not None:
            self._janitor.send_signal(signal.SIGKILL)
            await self._janitor.ended

    def _on_data_changed(self, event: Event) -> None:
        for program in self._running:
            if program.mounts(event.stored.namespace, event.stored.name):
                self._clock.spawn(program.update_projections(), "update of local volumes")
