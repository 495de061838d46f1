"""Hold a cluster's rules for local programs, and keep track of their processes and files."""

import asyncio
import socket
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from functools import partial

from kube32_sim.apimachinery.clock.base import Clock
from kube32_sim.apimachinery.clock.real import RealClock
from kube32_sim.apimachinery.group_resources import CONFIG_MAPS, PODS, SECRETS, SERVICES
from kube32_sim.apimachinery.meta import get_name
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.dialers import Dialer
from kube32_sim.apis.core.pod.state import is_finished
from kube32_sim.client.kubeconfig import Access
from kube32_sim.client.runtime.controller import Emit, build_object_reference
from kube32_sim.kubelet.runtime import unsimulated
from kube32_sim.kubelet.runtime.interface import iter_containers
from kube32_sim.kubelet.runtime.local.bindings import RuleBindings
from kube32_sim.kubelet.runtime.local.files import Workspace
from kube32_sim.kubelet.runtime.local.host_network import HostNetwork
from kube32_sim.kubelet.runtime.local.isolated_network import IsolatedNetwork
from kube32_sim.kubelet.runtime.local.process import LaunchError
from kube32_sim.kubelet.runtime.local.program import LocalProgram
from kube32_sim.kubelet.runtime.local.rules import LocalRule
from kube32_sim.kubelet.runtime.local.services import (
    Backend,
    LocalService,
    find_local_service,
    format_problem,
)
from kube32_sim.kubelet.runtime.local.view import find_namespace_obstacle
from kube32_sim.kubelet.runtime.mounted_sources import SourceKey
from kube32_sim.kubelet.runtime.pod_handle import PodHandle
from kube32_sim.kubelet.runtime.program import ProgramListener
from kube32_sim.kubelet.runtime.records import AttemptRecord, PodRecord
from kube32_sim.kubelet.runtime.volumes import WritableVolume
from kube32_sim.options import OptionError
from kube32_sim.storage.interface import Store
from kube32_sim.storage.objects import Event

# One cluster may run at most this many local programs at the same time.
MAX_PROGRAMS = 64
# For this much real time after a restart, a webhook call waits for its program to listen again.
RESTART_SECONDS = 30.0
_RETRY_SECONDS = 0.05


class LocalPrograms:
    """The local programs of one cluster. It is their `Host`. Previews have none.

    Args:
        find_record: Returns what the runtime knows about a pod's containers.

    Attributes:
        namespace_obstacle: Why programs cannot have namespaces on this system, or "".
        access: The server's address and CA, without credentials.
        unused_rules: The rules that have applied to no container so far, whether or not it could start.
        template: The local programs of the cluster that this one is a copy of.
    """

    def __init__(
        self,
        clock: Clock,
        store: Store,
        access: Access,
        *,
        find_record: Callable[[JsonObject], PodRecord | None],
        record_event: Callable[[Emit], None],
    ) -> None:
        self.access = Access(access.server, ca=access.ca)
        self.namespace_obstacle = find_namespace_obstacle()
        self.host_network = HostNetwork()
        self._clock = clock
        self._restart_ends = RealClock().monotonic() + RESTART_SECONDS
        self._store = store
        self._find_record = find_record
        self._record_event = record_event
        self._bindings = RuleBindings(clock, store)
        self.unused_rules: list[LocalRule] = []
        self.template: LocalPrograms | None = None
        self._running: dict[LocalProgram, None] = {}
        self._killed: set[asyncio.Task[None]] = set()
        self._workspace: Workspace | None = None
        self._networks: dict[str, IsolatedNetwork] = {}  # by the UID of the pod
        self._local_pods: set[str] = set()  # the store keys of the pods that have a rule
        # This holds the last problem that was reported for each Service, by UID, so that its Event is not repeated.
        self._service_problems: dict[str, str] = {}
        self._is_service_update_due = False
        self._unsubscribe = store.subscribe(self._on_event, [CONFIG_MAPS, SECRETS, PODS, SERVICES])

    @property
    def rules(self) -> Sequence[LocalRule]:
        return self._bindings.rules

    @property
    def has_running(self) -> bool:
        return bool(self._running)

    @property
    def needs_real_time(self) -> bool:
        """Whether the clock must not run faster than real time, because a program could miss a deadline."""
        return any(program.needs_real_time for program in self._running)

    async def add_rules(self, rules: Sequence[LocalRule]) -> None:
        """Add rules that take precedence over the earlier ones. Among them, the first match applies."""
        await self._bindings.add_rules(rules)
        self.unused_rules += rules

    def find_rule(self, pod: JsonObject, container: JsonObject) -> LocalRule | None:
        return self._bindings.find_rule(pod, container)

    def _mark_used(self, rule: LocalRule | None) -> None:
        self.unused_rules = [each for each in self.unused_rules if each != rule]
        if self.template is not None:  # A test may add a rule to a cluster, and create its pods only in a copy.
            self.template._mark_used(rule)

    def create_program(self, owner: PodHandle, record: AttemptRecord, listener: ProgramListener) -> LocalProgram:
        self._mark_used(record.local_rule)
        self._local_pods.add(f"{owner.pod['metadata']['namespace']}/{get_name(owner.pod)}")
        self._schedule_service_update()
        return LocalProgram(self, owner, record, listener)

    def register(self, program: LocalProgram) -> Workspace:
        """Count a program that is starting, and return the place for its files. Raise LaunchError at the limit."""
        if len(self._running) >= MAX_PROGRAMS:
            raise LaunchError(f"{MAX_PROGRAMS} local programs are already running, which is the limit")
        if self._workspace is None:
            self._workspace = Workspace()
        self._running[program] = None
        return self._workspace

    def unregister(self, program: LocalProgram, ending: asyncio.Task[None]) -> None:
        """Record that a program has been killed. `ending` finishes when its processes and files are gone."""
        del self._running[program]
        self._track_ending(ending)
        is_last = all(other.pod_uid != program.pod_uid for other in self._running)
        if is_last and (network := self._networks.pop(program.pod_uid, None)):
            self._track_ending(self._clock.spawn(network.close(), "end of a pod's network"))

    def _track_ending(self, ending: asyncio.Task[None]) -> None:
        self._killed.add(ending)
        ending.add_done_callback(self._killed.discard)

    async def wait_for_killed(self) -> None:
        """Wait until the processes of the containers that have ended are gone."""
        if self._killed:
            await asyncio.wait(self._killed)

    def update_volumes(self, pod_uid: str) -> None:
        """Update the projected files of a pod's programs, because the kubelet has synced the pod."""
        for program in self._running:
            if program.pod_uid == pod_uid and program.volumes is not None:
                program.volumes.schedule_update()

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
            self._workspace.remove()

    # Networks and Services.

    def ensure_isolated_network(self, pod_uid: str) -> IsolatedNetwork:
        """Return a pod's own network, which lasts while the pod has a running program."""
        if pod_uid not in self._networks:
            self._networks[pod_uid] = IsolatedNetwork(self.access.server)
        return self._networks[pod_uid]

    async def connect(self, pod_uid: str, port: int) -> socket.socket:
        """Connect to a pod's port. Raise ConnectionRefusedError unless one of that pod's programs listens there."""
        if network := self._networks.get(pod_uid):
            try:
                return await network.connect(port)
            except ConnectionRefusedError:
                # Each container has its own rule, so another one of the pod may use the host's network.
                if all(user.pod_uid != pod_uid for user in self.host_network.users.values()):
                    raise
        return await self.host_network.connect(pod_uid, port)

    def find_dialer(self, pod: JsonObject) -> Dialer | None:
        """Return a function that connects to a pod's ports, or None if all of the pod's servers are simulated."""
        return partial(self._connect_when_restarted, pod) if self._list_server_rules(pod) else None

    async def _connect_when_restarted(self, pod: JsonObject, port: int) -> socket.socket:
        """Connect to a ready pod's port, and first wait for it to open if the pod's program is starting again.

        After a restart, and so in each copy of a template, such a pod stays Ready, so a test has nothing to wait for.
        """
        while RealClock().monotonic() < self._restart_ends and self._has_inherited_program(pod):
            with suppress(ConnectionRefusedError):
                return await self.connect(pod["metadata"]["uid"], port)
            await RealClock().sleep(_RETRY_SECONDS)
        return await self.connect(pod["metadata"]["uid"], port)

    def _has_inherited_program(self, pod: JsonObject) -> bool:
        """Return whether a ready pod runs an attempt that an earlier server began, or has yet to be taken over."""
        attempts = (self._find_record(pod) or PodRecord()).attempts.values()
        running = (each for each in attempts if each.local_rule and each.exit is None and each.given_up_at is None)
        return not attempts or any(each.lacks_history for each in running)

    def list_services(self) -> list[LocalService]:
        """Return the Services that select local programs."""
        pods = (stored.get_object() for key in sorted(self._local_pods) if (stored := self._store.get(PODS, key)))
        backends = [
            Backend(pod, is_isolated=all(rule.network == "isolated" for rule in rules))
            for pod in pods
            if not is_finished(pod) and (rules := self._list_server_rules(pod))
        ]
        namespaces = sorted({backend.pod["metadata"]["namespace"] for backend in backends})
        services = (stored.get_object() for name in namespaces for stored in self._store.list(SERVICES, name))
        return [local for service in services if (local := find_local_service(service, backends))]

    def _list_server_rules(self, pod: JsonObject) -> list[LocalRule]:
        """Return the rules with which a pod's regular containers and sidecars last started, or else will start."""
        attempts = (self._find_record(pod) or PodRecord()).attempts
        rules = (
            attempts[spec["name"]].local_rule if spec["name"] in attempts else self.find_rule(pod, spec)
            for spec, kind in iter_containers(pod)
            if kind in ("container", "sidecar")
        )
        return [rule for rule in rules if rule is not None]

    def _schedule_service_update(self) -> None:
        if not self.namespace_obstacle and not self._is_service_update_due:
            self._is_service_update_due = True
            self._clock.spawn(self._update_services(), "update of Service names")

    async def _update_services(self) -> None:
        self._is_service_update_due = False
        services = self.list_services()
        for program in self._running:
            program.update_services(services)
        for local in services:
            uid = local.service["metadata"]["uid"]
            if local.problem and self._service_problems.get(uid) != local.problem:
                self._service_problems[uid] = local.problem
                reference = build_object_reference("v1", "Service", local.service)
                self._record_event(Emit(reference, "Warning", unsimulated.REASON, format_problem(local), "kubelet"))

    # Following the store.

    def _on_event(self, event: Event) -> None:
        stored = event.stored
        if stored.group_resource == PODS:
            self._on_pod_event(event)
        elif stored.group_resource == SERVICES:
            if event.type == "DELETED":
                self._service_problems.pop(stored.uid, None)
            self._schedule_service_update()
        else:
            source: SourceKey = ("secrets" if stored.group_resource == SECRETS else "configmaps", stored.name)
            for volumes in (program.volumes for program in self._running):
                if volumes is not None and volumes.mounts(stored.namespace, source):
                    volumes.schedule_update()

    def _on_pod_event(self, event: Event) -> None:
        self._bindings.handle_pod_event(event)
        key = event.stored.key
        if event.type == "ADDED" and self.unused_rules:  # A test may expect that the pod's containers cannot start.
            pod = event.stored.get_object()
            for spec, _ in iter_containers(pod):
                self._mark_used(self.find_rule(pod, spec))
        # As in a real cluster, a Service's name resolves before its pods have started, so that clients can retry.
        if event.type == "ADDED" and self._list_server_rules(event.stored.get_object()):
            self._local_pods.add(key)
        if key in self._local_pods:
            self._schedule_service_update()
        if event.type == "DELETED":
            self._local_pods.discard(key)


def check_rules(rules: Sequence[LocalRule]) -> None:
    """Raise OptionError if this system cannot do what a rule asks for."""
    if any(rule.network == "isolated" for rule in rules) and (obstacle := find_namespace_obstacle()):
        raise OptionError(f"local programs cannot have `network: isolated`, because {obstacle}")
