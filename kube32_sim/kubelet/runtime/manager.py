"""The container runtime that all kubelets of a cluster or process share."""

import glob
from collections.abc import Callable, Iterable, Mapping
from math import inf
from typing import TYPE_CHECKING, Literal

from kube32_sim.apimachinery.clock.base import Clock
from kube32_sim.apimachinery.clock.timers import Callback, do_nothing
from kube32_sim.apimachinery.clock.virtual import VirtualClock
from kube32_sim.apimachinery.group_resources import CONFIG_MAPS, EVENTS, NODES, PODS, SECRETS, SERVICES
from kube32_sim.apimachinery.selectors import parse_label_selector
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.warning_log import WarningLog
from kube32_sim.apis.sim.container_behaviors import ContainerBehavior, matches_container
from kube32_sim.kubelet.runtime.behaviors import BehaviorSet
from kube32_sim.kubelet.runtime.interface import ContainerKind, iter_containers
from kube32_sim.kubelet.runtime.mounted_sources import SourceKey, SourceUsers, compute_next_sync
from kube32_sim.kubelet.runtime.pod_runtime import PodRuntime
from kube32_sim.kubelet.runtime.ports import PortAnswer
from kube32_sim.kubelet.runtime.records import PodRecord
from kube32_sim.kubelet.runtime.skipped_programs import SkippedPrograms
from kube32_sim.kubelet.runtime.sources import is_ended_by_annotation
from kube32_sim.kubelet.runtime.volumes import PersistentVolumes
from kube32_sim.storage.interface import Store
from kube32_sim.storage.logs import LogStore
from kube32_sim.storage.objects import Event

if TYPE_CHECKING:
    from kube32_sim.kubelet.runtime.local.manager import LocalPrograms
    from kube32_sim.kubelet.runtime.local.rules import LocalRule
    from kube32_sim.kubelet.runtime.scripts.runner import ScriptRunner


MAX_FAULTLESS_SPECS = 4096


class ContainerRuntime:
    """The ContainerBehaviors, the logs and the pods of the local kubelets.

    Attributes:
        strict: No shell is available, as on real boards.
        fails_unsimulated: `--on-unsimulated` is `fail`.
        records: By pod UID and node, because kube32 rebinds an evicted pod under its UID.
        local_programs: Set once the cluster has a rule for them.
        skipped_programs: Set if the kubelets run in the server, and so can see its roles.
        endpoints: How the cluster keeps its Endpoints. If None, as in a preview, scripts cannot reach Services.
        pods: The pods that the kubelets track, by UID.
        faultless_specs: A cache of the hashes of the inputs for which the start checks have found nothing.
        on_warning: Receives the subject and text of each warning, instead of the log.
    """

    def __init__(
        self,
        clock: Clock,
        logs: LogStore,
        *,
        strict: bool = False,
        fails_unsimulated: bool = False,
    ) -> None:
        self.clock = clock
        self.logs = logs
        self.strict = strict
        self.fails_unsimulated = fails_unsimulated
        self.records: dict[tuple[str, str], PodRecord] = {}
        self.volumes = PersistentVolumes()
        self.behaviors = BehaviorSet(self._on_behaviors_changed)
        self.local_programs: LocalPrograms | None = None
        self.skipped_programs: SkippedPrograms | None = None
        self.endpoints: Literal["computed", "stored"] | None = None
        self.pods: dict[str, PodRuntime] = {}
        self.source_users: SourceUsers = {}
        self.faultless_specs: set[int] = set()
        self.on_warning: Callable[[str, str], None] | None = None
        self.warning_log = WarningLog()
        self._script_runner: ScriptRunner | None = None
        self._store: Store | None = None
        self._follows_changes = False
        self._write_callbacks: list[Callback] = []
        self._unsubscribe: Callback = do_nothing

    def follow_store(self, store: Store) -> None:
        """Read ContainerBehaviors and claims directly from a store, so that each applies as soon as it is written."""
        self._store = store
        self.behaviors.follow_store(store)
        self.volumes.follow_store(store)
        store.subscribe(self._on_source_changed, [CONFIG_MAPS, SECRETS])

    def _on_source_changed(self, event: Event) -> None:
        stored = event.stored
        key: SourceKey = ("secrets" if stored.group_resource == SECRETS else "configmaps", stored.name)
        now = self.clock.now()
        for (uid, node), is_required in self.source_users.get((stored.namespace, key), {}).items():
            record = self.records.get((uid, node))
            if record is None or not record.attempts:
                continue
            # While a required object is missing, each sync fails and leaves the files as they are.
            is_lost = is_required and event.type == "DELETED"
            until = inf if is_lost else compute_next_sync(uid, record.synced_at, now)
            record.hold_source(key, None if event.previous is None else event.previous.get_object(), now, until)

    def count_services(self) -> int:
        """Return the number of Services in the cluster, or 0 if its store is in another process."""
        return 0 if self._store is None else self._store.count(SERVICES)

    def add_faultless_specs(self, keys: Iterable[int]) -> None:
        if len(self.faultless_specs) >= MAX_FAULTLESS_SPECS:
            self.faultless_specs.clear()
        self.faultless_specs.update(keys)

    async def stop(self) -> None:
        """Wait until no script or local program is running. Stop the kubelets first."""
        if self.local_programs is not None:
            await self.local_programs.stop()
        if self._script_runner is not None:
            await self._script_runner.stop()

    def call_on_next_write(self, callback: Callback) -> bool:
        """Call `callback` once, on the store's next write other than a heartbeat or an Event.

        Return False and do nothing if the caller should poll instead: with a remote store, or on the real clock.
        """
        if self._store is None or not isinstance(self.clock, VirtualClock):
            return False
        if not self._write_callbacks:
            self._unsubscribe = self._store.subscribe(self._on_write)
        self._write_callbacks.append(callback)
        return True

    def _on_write(self, event: Event) -> None:
        if event.stored.group_resource == EVENTS:
            return
        self._unsubscribe()
        callbacks = self._write_callbacks
        self._write_callbacks = []
        for callback in callbacks:
            callback()

    def is_frozen(self, pod: JsonObject) -> bool:
        """Return whether kubelets must leave a pod's status as it is. Only a preview freezes pods."""
        return False

    def get_node_labels(self, pod: JsonObject) -> Mapping[str, str]:
        """Return the labels of a pod's node. They are empty without a node, or if the store is in another process."""
        node = None if self._store is None else self._store.get(NODES, pod["spec"].get("nodeName") or "")
        return {} if node is None else node.labels

    def find_behavior(self, pod: JsonObject, spec: JsonObject) -> ContainerBehavior | None:
        """Return the behavior that a container would follow if it started now, according to the store."""
        return self.behaviors.find(pod, spec, self.get_node_labels(pod))

    def find_local_rule(self, pod: JsonObject, spec: JsonObject, kind: ContainerKind) -> LocalRule | None:
        """Return the rule by which a container that starts now runs on the host, if any."""
        if self.local_programs is None or is_ended_by_annotation(pod, kind):
            return None
        return self.local_programs.find_rule(pod, spec)

    def find_record(self, pod: JsonObject) -> PodRecord | None:
        """Return what is known about a pod's containers, or None if no local kubelet has seen the pod."""
        return self.records.get((pod["metadata"]["uid"], pod["spec"].get("nodeName", "")))

    def find_failed_request(self, pod: JsonObject, container: str) -> str | None:
        """Return the Service that a container's script has last failed to reach and the reason, if there is one."""
        attempt = (self.find_record(pod) or PodRecord()).attempts.get(container)
        return None if attempt is None else attempt.failed_request

    def warn(self, subject: str, text: str) -> None:
        """Tell the user about a limit of the simulation. The log gets each text only once."""
        if self.on_warning is not None:
            self.on_warning(subject, text)
        else:
            self.warning_log.warn(text, subject=subject)

    def get_script_runner(self) -> ScriptRunner:
        if self._script_runner is None:
            from kube32_sim.kubelet.runtime.scripts.network import ClusterNetwork
            from kube32_sim.kubelet.runtime.scripts.runner import ScriptRunner

            network = None
            if self._store is not None and self.endpoints is not None:
                network = ClusterNetwork(self._store, self.answer_port, computes_endpoints=self.endpoints == "computed")
            self._script_runner = ScriptRunner(self.clock, network)
        return self._script_runner

    def answer_port(self, pod_uid: str, port: int) -> PortAnswer:
        """Return what a pod does on a TCP port. Nothing is known about a pod that this server does not run."""
        pod = self.pods.get(pod_uid)
        return PortAnswer() if pod is None else pod.ports.answer(port)

    def outdate_answers(self, pod_uid: str) -> None:
        """Tell the scripts that have connected to a pod that `answer_port` may now say something else."""
        if self._script_runner is not None and self._script_runner.network is not None:
            self._script_runner.network.outdate_answers(pod_uid)

    def _on_behaviors_changed(self, changed: list[ContainerBehavior]) -> None:
        # A running attempt keeps the behavior with which it started, except for its answers. Only those, and what
        # precedes an attempt, concern existing pods. Once a behavior has had them, any other may hide that one.
        self._follows_changes |= any(
            each.probes or each.exec or each.http or each.image_pull or each.setup_failures for each in changed
        )
        for behavior in changed if self._follows_changes else ():
            for runtime in self._list_candidates(behavior.match):
                pod = runtime.pod
                if any(matches_container(behavior.match, pod, spec) for spec, _ in iter_containers(pod)):
                    runtime.review_behaviors()

    def _list_candidates(self, match: Mapping[str, str]) -> Iterable[PodRuntime]:
        """Return the pods that a behavior may select. A test may give each node a behavior, so use the indexes."""
        store = self._store
        if store is None or not self.pods:
            return self.pods.values()
        node = match.get("node")
        if node and glob.escape(node) == node:
            pods = store.list_by_field(PODS, "spec.nodeName", node)
        elif selector := match.get("nodeSelector"):
            nodes = store.select(NODES, "", parse_label_selector(selector))
            pods = [pod for each in nodes for pod in store.list_by_field(PODS, "spec.nodeName", each.name)]
        else:
            pods = store.select(
                PODS, match.get("namespace") or "", parse_label_selector(match.get("labelSelector") or "")
            )
        return [self.pods[pod.uid] for pod in pods if pod.uid in self.pods]
