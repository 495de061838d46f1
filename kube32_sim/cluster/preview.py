"""Assemble the temporary control plane of a preview from the components of an ordinary cluster."""

from collections.abc import Collection, Iterable
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING, Any

from kube32_sim.apimachinery.clock.base import Clock
from kube32_sim.apimachinery.clock.timestamps import format_rfc3339_micro
from kube32_sim.apimachinery.clock.virtual import VirtualClock
from kube32_sim.apimachinery.group_resources import CRDS, LEASES, PODS
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.users import ADMIN, build_node_user
from kube32_sim.apimachinery.util.ids import IdGenerator
from kube32_sim.apis.builtin import build_builtin_table
from kube32_sim.apis.core.node_state import LEASE_NAMESPACE
from kube32_sim.apis.core.service_account_tokens import SigningKey
from kube32_sim.apis.kube32.inventory import FREE_PERIPHERALS, format_inventory
from kube32_sim.apiserver.authentication.credentials import Credentials
from kube32_sim.apiserver.bootstrap import bootstrap
from kube32_sim.apiserver.registry.custom_types import CRDController
from kube32_sim.client import NODES
from kube32_sim.client.runtime.controller import Controller
from kube32_sim.client.runtime.runner import ControllerRunner
from kube32_sim.cluster.controller_descriptor import ControllerContext, ControllerDescriptor
from kube32_sim.cluster.controller_manager import ControllerManager, build_scheduler
from kube32_sim.cluster.in_process_api import build_in_process_api
from kube32_sim.cluster.initial_state import InitialState
from kube32_sim.cluster.profile import Profile, resolve_profile
from kube32_sim.features.preview.cluster_copy.control_plane import ControlPlaneSpec
from kube32_sim.features.preview.cluster_copy.scope import RunScope
from kube32_sim.features.preview.scheduling.boards import is_running
from kube32_sim.features.preview.source.server_options import INHERITED_OPTIONS
from kube32_sim.features.why.journal import Journal
from kube32_sim.kubelet.node_types import NodeType
from kube32_sim.kubelet.platforms import select_platform
from kube32_sim.kubelet.process import PROGRAM as KUBELET
from kube32_sim.kubelet.process import KubeletGroup
from kube32_sim.kubelet.runtime.manager import ContainerRuntime
from kube32_sim.kubelet.runtime.usage import create_usage_reader
from kube32_sim.kubelet.state.grant import FreeResources
from kube32_sim.kubelet.takeover.nodes import resolve_node_type
from kube32_sim.options import ServeOptions
from kube32_sim.storage.logs import LogStore
from kube32_sim.storage.memory import MemoryStore
from kube32_sim.storage.objects import DecodeCache

if TYPE_CHECKING:
    from kube32_sim.kubelet.runtime.scripts.runner import ScriptRunner

# A preview makes several passes over all new pods to describe them. With a server's small cache, each pass would decode
# every pod again. This is enough for the 5,000 pods that a request to the API can have, and their nodes and workloads.
MAX_DECODED_OBJECTS = 6000
# An early report comes this long before a pass of the controllers, when the pods of the last second have started.
_REPORT_LEAD_SECONDS = 0.25


class PreviewControlPlane:
    """Implementation of `features.preview.cluster_copy.control_plane.ControlPlane`.

    `parent` holds the options of the server that is previewed.
    """

    def __init__(self, spec: ControlPlaneSpec, parent: ServeOptions | None = None) -> None:
        self._spec = spec
        self._options = _derive_options(spec, parent)
        profile = resolve_profile(self._options)
        self._kubelet_rules = profile.kubelet._replace(
            reports_progress=False, firmware=spec.firmware, running_images=spec.running_images
        )
        self._profile = replace(profile, kubelet=self._kubelet_rules)
        clock = VirtualClock(spec.start_time)
        table = build_builtin_table()
        store = self.store = MemoryStore(table, clock, decode_cache=DecodeCache(MAX_DECODED_OBJECTS))
        self._key = SigningKey()
        state = InitialState(
            clock=clock,
            store=store,
            # The loaded objects may come from a simulator with the default seed. A different random stream keeps the
            # UIDs of new objects from colliding with theirs.
            ids=IdGenerator("preview"),
            table=table,
            credentials=Credentials(users_by_token=None, token="", key=self._key, context=None, ca=None),
            journal=Journal(clock),
        )
        self.scheduler = build_scheduler(spec.algorithm)
        self.scheduler.unbinds_lost_pods = self._profile.traits.unbinds_lost_pods
        self.scheduler.keeps_tied_pods = self._profile.traits.keeps_tied_pods
        self.scheduler.reruns_finished_pods = self._profile.traits.reruns_finished_pods
        api = build_in_process_api(
            self._options,
            self._profile,
            state,
            self.scheduler,
            extra_hooks=[spec.pod_hook],
            instead_of_webhooks=spec.on_webhook,
        )
        self.registry = api.registry
        # This client copies objects of the source, which may have annotations that a user's write could not add.
        self.client = api.client.with_identity("kube32-sim", replace(ADMIN, is_builtin=True))
        self._controllers: ControllerManager | None = None
        self._kubelets: KubeletGroup | None = None
        self._runtime: ContainerRuntime | None = None
        self._node_types: dict[str, NodeType | None] = {}  # by UID

    async def serve_custom_types(self) -> None:
        controller = CRDController(self.registry, lambda group_resource, removed: None)
        self.registry.add_post_write_hook(CRDS, controller.after_write)
        await controller.start()

    async def bootstrap(self) -> None:
        await bootstrap(
            self.client,
            self.registry,
            network=self._options.service_network,
            port=0,
            extra_namespaces=self._profile.api.extra_namespaces,
            service=False,
        )

    def start(self, scope: RunScope, errors: dict[str, dict[str, str]]) -> None:
        registry = self.registry
        self._controllers = _ScopedControllerManager(
            scope,
            errors,
            is_simulator=self._spec.is_simulator,
            options=self._options,
            scheduler=self.scheduler,
            table=registry.table,
            store=registry.store,
            client=self.client,
            recorder=self._spec.events,
            clock=registry.clock,
            ca="",
            key=self._key,
        )
        self._controllers.start()
        runtime = self._runtime = _FreezingRuntime(registry.clock, scope, strict=self._options.strict)
        runtime.follow_store(registry.store)
        self._kubelets = KubeletGroup(
            lambda name: self.client.with_identity(KUBELET, build_node_user(name), shared_results=True),
            registry.clock,
            registry.ids,
            heartbeat_config=self._options.heartbeat,
            rules=self._kubelet_rules,
            runtime=runtime,
        )

    async def start_kubelet(self, node: str) -> None:
        store = self.registry.store
        stored = store.get(NODES.group_resource, node)
        if stored is None or self._kubelets is None or self._kubelets.get(node) is not None:
            return
        # Resolve each node's type only once. A board's total memory is computed as the free memory that it reports plus
        # the requests of its running pods, and that sum is wrong while a trial restarts one of those pods.
        if stored.uid not in self._node_types:
            pods = (pod.get_object() for pod in store.list_by_field(PODS, "spec.nodeName", node))
            self._node_types[stored.uid] = resolve_node_type(
                stored.get_object(), self._profile.load_node_types(), pods, strict=self._options.strict
            )
        node_type = self._node_types[stored.uid]
        if node_type is None:
            return
        # Without a Lease, the kubelet would register again and overwrite the node's labels and capacity.
        lease_key = f"{LEASE_NAMESPACE}/{node}"
        spec = {"holderIdentity": node, "renewTime": format_rfc3339_micro(self.registry.clock.now())}
        lease = store.get(LEASES, lease_key)
        if lease is None:
            metadata = {"name": node, "namespace": LEASE_NAMESPACE, "uid": self.registry.ids.generate_uid()}
            await store.create(LEASES, lease_key, {"metadata": metadata, "spec": spec})
        # Renew a board's heartbeat first. Otherwise its kubelet would send one as soon as it starts, and the new amount
        # of free memory would change the board's score halfway through the scheduling of a workload.
        if node_type.reports_free_resources:
            current = stored.copy()
            builder = select_platform(node_type, self._kubelet_rules).node_builder
            heartbeat = builder.build_heartbeat_patch(FreeResources({}), current, self.registry.clock.now())
            current["status"]["conditions"] = [
                {name: value for name, value in each.items() if value is not None} for each in heartbeat["conditions"]
            ]
            await store.update(stored.group_resource, node, lambda old: current)
            # A strict board's conditions have no times, so its kubelet takes that of the last report from its Lease.
            if lease is not None:
                renewed = lease.copy()
                renewed["spec"] = {**renewed.get("spec", {}), **spec}
                await store.update(LEASES, lease_key, lambda old: renewed)
        await self._kubelets.resume([(node, node_type)])

    def find_failed_request(self, pod: JsonObject, container: str) -> str | None:
        return self._runtime.find_failed_request(pod, container) if self._runtime else None

    async def report_before_next_pass(self, boards: Collection[str]) -> None:
        clock = self.registry.clock
        # The copy advances by whole intervals, so the next pass is one interval away.
        await clock.advance(self._options.reconcile_interval - _REPORT_LEAD_SECONDS)
        for board in boards:
            await self._report_free_resources(board)
        await clock.advance(_REPORT_LEAD_SECONDS)

    async def _report_free_resources(self, board: str) -> None:
        stored = self.store.get(NODES.group_resource, board)
        node_type = self._node_types.get(stored.uid) if stored else None
        if stored is None or node_type is None or not node_type.reports_free_resources:
            return
        platform = select_platform(node_type, self._kubelet_rules)
        ledger = platform.create_ledger()
        pods = (pod.get_object() for pod in self.store.list_by_field(PODS, "spec.nodeName", board))
        node = stored.copy()
        free = ledger.compute_free(ledger.restore_all(filter(is_running, pods), node))
        if free.peripherals is not None:
            node["metadata"].setdefault("annotations", {})[FREE_PERIPHERALS] = format_inventory(free.peripherals)
        heartbeat = platform.node_builder.build_heartbeat_patch(free, node, self.registry.clock.now())
        node["status"]["allocatable"] = {**node["status"].get("allocatable", {}), **heartbeat["allocatable"]}
        await self.store.update(stored.group_resource, board, lambda old: node, force=True)

    async def stop(self) -> None:
        if self._kubelets is not None:
            await self._kubelets.stop()
        if self._controllers is not None:
            await self._controllers.stop()
        self._kubelets = None
        self._controllers = None

    async def close(self) -> None:
        await self.stop()
        await self.registry.dynamic_admission.stop()


def _derive_options(spec: ControlPlaneSpec, parent: ServeOptions | None) -> ServeOptions:
    options = ServeOptions(nodes=0, clock="virtual")
    if not spec.delays_pods:
        # A preview reports only the final state, so pods can start and stop without the usual delays.
        options = replace(options, pod_start_latency=0, pod_stop_latency=0)
    options = replace(options, profile=spec.profile.system, scheduler_profile=spec.profile.scheduler)
    has_firmware = spec.profile.get_traits(spec.firmware).has_firmware
    if not spec.is_simulator and not has_firmware:
        return replace(
            options,
            storage_provisioners=("*",),
            enable_admission_plugins=",".join(sorted(spec.admission.enabled)),
            disable_admission_plugins=",".join(sorted(spec.admission.disabled)),
        )
    if parent is not None and parent.profile_choice.system == spec.profile.system:
        options = replace(options, **{name: getattr(parent, name) for name in INHERITED_OPTIONS})
    return replace(options, strict=spec.is_strict, firmware=spec.firmware.name if has_firmware else None)


class _FreezingRuntime(ContainerRuntime):
    """A runtime whose kubelets leave some pods alone, and which runs scripts only while pods are watched."""

    def __init__(self, clock: Clock, scope: RunScope, *, strict: bool) -> None:
        super().__init__(clock, LogStore(), strict=strict or not (scope.watched_pods or scope.watched_job))
        self._scope = scope

    def is_frozen(self, pod: JsonObject) -> bool:
        return self._scope.is_frozen(pod)

    def get_script_runner(self) -> ScriptRunner:
        if self._script_runner is None and self._scope.misses_services:
            from kube32_sim.features.preview.cluster_copy.script_network import MissingServices
            from kube32_sim.kubelet.runtime.scripts.runner import ScriptRunner

            network = MissingServices(self._scope.store, self.answer_port, computes_endpoints=False)
            self._script_runner = ScriptRunner(self.clock, network)
        return super().get_script_runner()

    def warn(self, subject: str, text: str) -> None:
        """Do nothing, because the log is that of the command or of the server, where these pods do not exist."""


class _ScopedControllerManager(ControllerManager):
    """A controller manager that works only within a `RunScope`."""

    def __init__(
        self, scope: RunScope, errors: dict[str, dict[str, str]], *, is_simulator: bool, **arguments: Any
    ) -> None:
        self._scope = scope
        self._is_simulator = is_simulator
        self._errors = errors
        super().__init__(**arguments)

    def _select_rows(self, profile: Profile) -> Iterable[ControllerDescriptor]:
        for row in profile.controllers.values():
            if not self._scope.runs_controller(row.name):
                continue
            if row.name == "horizontalpodautoscaling":
                yield replace(row, create=_create_autoscaler)
            elif row.name == "checkpoint" and not self._is_simulator:
                yield replace(row, create=_create_checkpoint_of_real_cluster)
            else:
                yield row

    def _create_runner(self, row: ControllerDescriptor) -> ControllerRunner:
        scope = self._scope
        runner = super()._create_runner(row)
        runner.restrict(
            list_initial=lambda resource: scope.list_initial(
                row.name, resource.group_resource, is_trigger=resource.group_resource in row.triggers
            ),
            list_observed=lambda resource: scope.list_observed(row.name, resource.group_resource),
            accepts_key=partial(scope.may_reconcile, row.name),
            errors=self._errors.setdefault(row.name, {}),
        )
        return runner


def _create_checkpoint_of_real_cluster(context: ControllerContext) -> Controller:
    from kube32_controllers.kube32.checkpoint import CheckpointController

    return CheckpointController(context.scheduler.algorithm if context.scheduler else None, moves_real_pods=True)


def _create_autoscaler(context: ControllerContext) -> Controller:
    from kube32_controllers.upstream.autoscaler.controller import AutoscalerController

    # Without metrics, an autoscaler only enforces its bounds. The default usage would make it scale to its minimum.
    # It must react at once, because a preview can end before the autoscaler's next period.
    create_reader = partial(create_usage_reader, only_declared=True)
    return AutoscalerController(
        context.table, create_reader, lambda node: True, rules=context.options.traits.workloads, reacts_at_once=True
    )
