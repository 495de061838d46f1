"""Say what is due next for an object, for `why`, the dashboard, pytest's failure report and the timeouts of `wait_for`.

Every time comes from the controller or kubelet that will act on it, so a disabled controller predicts nothing.
"""

from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import cached_property
from math import ceil, inf
from typing import Protocol

from kube32_controllers.common.node_monitor import NodeMonitorBase, is_marked_unknown, is_self_reported
from kube32_controllers.kube32.firmware_rollout import FirmwareRolloutController
from kube32_controllers.kube32.node_lifecycle import NodeLifecycleController
from kube32_controllers.upstream.daemonset.controller import DaemonSetController
from kube32_controllers.upstream.job.controller import UpstreamJobController
from kube32_controllers.upstream.node_lifecycle import NodeTaintController, TaintEvictionController
from kube32_controllers.upstream.replicaset import ReplicaSetController
from kube32_controllers.upstream.statefulset.controller import StatefulSetController

from kube32_sim.apimachinery.clock.timestamps import MAX_TIME, format_rfc3339, format_rfc3339_micro, parse_time
from kube32_sim.apimachinery.group_resources import JOBS, NODES
from kube32_sim.apimachinery.meta import get_controller_of, get_name
from kube32_sim.apimachinery.output.commands import Commands
from kube32_sim.apimachinery.output.terminal import format_noun_and_names
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.durations import format_duration
from kube32_sim.apis.core.node_state import LEASE_NAMESPACE, is_node_ready
from kube32_sim.apis.core.pod.state import is_finished, is_terminating
from kube32_sim.apis.core.taints import NO_EXECUTE, UNREACHABLE
from kube32_sim.apis.sim.annotations import get_fault_period, get_node_fault, get_reconnect_time
from kube32_sim.client.runtime.controller import Controller
from kube32_sim.features.clock.external_kubelets import MAX_HINTS, ExternalKubelets
from kube32_sim.features.why.objects import list_pods
from kube32_sim.storage.interface import Store
from kube32_sim.storage.objects import StoredObject

_Entry = tuple[float, str]  # a Unix time, and a line that says what happens then
_BACKOFF_CONTROLLERS: dict[str, type[DaemonSetController | ReplicaSetController | StatefulSetController]] = {
    "DaemonSet": DaemonSetController,
    "ReplicaSet": ReplicaSetController,
    "StatefulSet": StatefulSetController,
}


class Controllers(Protocol):
    """The running controllers. See `ControllerManager`."""

    def find_controller[C: Controller](self, kind: type[C]) -> C | None: ...


def _is_silenced(node: JsonObject) -> bool:
    return get_node_fault(node).silences_node


class Forecast:
    """The Lease expiries, evictions, and ends of back-offs and faults that are ahead at the Unix time `now`.

    Args:
        list_backoffs: Maps a pod to the Unix time at which the back-off of each of its waiting containers ends.
    """

    def __init__(
        self,
        store: Store,
        now: float,
        controllers: Controllers,
        external_kubelets: ExternalKubelets,
        list_backoffs: Callable[[JsonObject], dict[str, float]],
    ) -> None:
        self._store = store
        self._now = now
        self._controllers = controllers
        self._external_kubelets = external_kubelets
        self._list_backoffs = list_backoffs
        self._monitor = controllers.find_controller(NodeMonitorBase)  # type: ignore[type-abstract]

    def describe(
        self, *, nodes: Iterable[JsonObject] = (), jobs: Iterable[JsonObject] = (), pods: Sequence[JsonObject] = ()
    ) -> list[str]:
        """Return a line for each thing that is due for the objects, earliest first. Only `nodes` cause evictions."""
        entries = [entry for pod in pods for entry in self._iter_container_backoffs(pod)]
        entries += (entry for job in jobs for entry in self._iter_job_backoffs(job))
        entries += self._iter_replacement_backoffs(pods)
        pods_by_node: dict[str, list[JsonObject]] = {}
        for pod in pods:
            pods_by_node.setdefault(pod["spec"].get("nodeName", ""), []).append(pod)
        for node in nodes:
            # A node that is back in time neither fails nor loses its pods.
            failures = self._iter_node_entries(node, pods_by_node.get(get_name(node), ()))
            entries += ((time, line) for time, line in failures if time <= get_reconnect_time(node))
            if period := get_fault_period(node):
                change = "goes offline" if period.is_online else "comes back online"
                line = f"node {get_name(node)} ({period.fault}) {change} {self._format_time(period.end)}"
                entries.append((period.end, line))
        return [line for _, line in sorted(entries)]

    def describe_rollout(self, rollout: JsonObject) -> list[str]:
        """Return a line that says when a FirmwareRollout gives up on its current node, if it has one."""
        controller = self._controllers.find_controller(FirmwareRolloutController)
        if controller is None or (wait := controller.find_wait(rollout)) is None or wait[1] > MAX_TIME:
            return []
        node, deadline = wait
        return [f"the rollout fails {self._format_time(deadline)} unless node {node} confirms the image"]

    def is_eviction_due(self, nodes: Iterable[JsonObject], pod: JsonObject) -> bool:
        """Return whether a pod will be evicted from one of the nodes that has failed, unless that node recovers."""
        return any(
            self._forecast_eviction_time(pod, node, self._forecast_taint_time(node)) < get_reconnect_time(node)
            for node in nodes
            if get_name(node) == pod["spec"].get("nodeName") and (_is_silenced(node) or not is_node_ready(node))
        )

    def list_nodes_of(self, pods: Iterable[JsonObject]) -> list[JsonObject]:
        """Return the existing nodes to which the pods are bound."""
        names = sorted({pod["spec"].get("nodeName", "") for pod in pods})
        return [stored.get_object() for name in names if (stored := self._store.get(NODES, name))]

    def has_fresh_lease(self, node: JsonObject) -> bool:
        """Return whether the node controller has seen a Lease of the node, and does not count it as expired."""
        if self._monitor is None or not self._monitor.has_had_lease(get_name(node)):
            return False
        return self._now < self._monitor.get_expiry(node) or self._external_kubelets.is_alive(node)

    def explain_failures(self, nodes: Iterable[JsonObject], commands: Commands) -> list[str]:
        """Return hints for the first nodes that have failed because their external kubelets sent no heartbeat."""
        failed = (node for node in nodes if not is_self_reported(node) and self._get_expiry(node) <= self._now)
        hints = (self._external_kubelets.explain_failure(node, commands) for node in failed)
        return list(filter(None, hints))[:MAX_HINTS]

    def iter_node_forecasts(self) -> Iterator[JsonObject | None]:
        """Yield a NodeForecast for each node that is late or external. See `ObjectSource` for the Nones."""
        if (monitor := self._monitor) is None:
            return
        for stored in self._store.list(NODES):
            # The dashboard asks as often as every second, so avoid decoding the healthy nodes.
            if not monitor.renews_routinely(stored.name) and monitor.has_observed(stored.name):
                yield self._build_node_forecast(stored, monitor)

    def _build_node_forecast(self, stored: StoredObject, monitor: NodeMonitorBase) -> JsonObject | None:
        node = stored.get_object()
        expiry = monitor.get_expiry(node)
        seconds_left = max(expiry - self._now, self._external_kubelets.get_real_time_left(node))
        # The interval of a script is unknown. One that renews a 15-second Lease every 10 seconds is still on time.
        is_late = _is_silenced(node) or seconds_left < monitor.get_timeout(node) / 3
        is_external = not monitor.has_local_kubelet(stored.name)
        if not (is_late or is_external):
            return None
        status: JsonObject = {"external": is_external, "late": is_late}
        if (renewed_at := monitor.get_last_renewal_time(node)) is not None:
            renewed_at = max(renewed_at, self._external_kubelets.get_credited_time(stored.name))
            status["renewTime"] = format_rfc3339_micro(renewed_at)
        if is_late:
            status["deadlines"] = self._list_deadlines(node, list_pods(self._store, "Node", stored), expiry)
        return {"metadata": {"name": stored.name, "creationTimestamp": format_rfc3339(self._now)}, "status": status}

    def _list_deadlines(self, node: JsonObject, pods: Iterable[JsonObject], expiry: float) -> list[JsonObject]:
        """Return the NodeDeadlines of a late node whose Lease expires or expired at `expiry`."""
        deadlines: list[tuple[float, JsonObject]] = []
        if expiry > self._now and not is_marked_unknown(node):
            deadlines.append((expiry, {"type": "NotReady"}))
        tainted_at = self._forecast_taint_time(node)
        taints = {(taint["key"], taint["effect"]) for taint in node.get("spec", {}).get("taints") or ()}
        if (UNREACHABLE, NO_EXECUTE) not in taints:
            deadlines.append((tainted_at, {"type": "Taint"}))
        evictions = Counter(self._forecast_eviction_time(pod, node, tainted_at) for pod in pods)
        deadlines += ((time, {"type": "Eviction", "pods": count}) for time, count in evictions.items())
        online_at = get_reconnect_time(node)
        deadlines.append((online_at, {"type": "Online"}))
        return [
            {**fields, "time": format_rfc3339_micro(time)}
            for time, fields in sorted(deadlines, key=lambda deadline: deadline[0])
            if time <= min(online_at, MAX_TIME)
        ]

    def _get_expiry(self, node: JsonObject) -> float:
        """Return when a node's Lease expires or expired, or infinity if a simulated kubelet will keep renewing it."""
        monitor = self._monitor
        if monitor is None or not monitor.has_observed(get_name(node)):
            return inf
        return inf if self._is_renewing(node) and not is_marked_unknown(node) else monitor.get_expiry(node)

    def _is_renewing(self, node: JsonObject) -> bool:
        """Return whether a simulated kubelet sends the node's heartbeats, although a fault may delay them."""
        is_simulated = self._monitor is not None and self._monitor.has_local_kubelet(get_name(node))
        return is_simulated and not _is_silenced(node)

    @cached_property
    def _are_all_nodes_failing(self) -> bool:
        nodes = self._store.list(NODES)
        return all(node.summarize(_is_silenced) or not node.summarize(is_node_ready) for node in nodes)

    def _iter_node_entries(self, node: JsonObject, pods: Iterable[JsonObject]) -> Iterator[_Entry]:
        name = get_name(node)
        expiry = self._get_expiry(node)
        is_silenced = _is_silenced(node)
        real_seconds = self._external_kubelets.get_real_time_left(node)
        failure = f"the Lease of node {name} expires"
        condition = " unless it is renewed"
        if self._monitor is not None and not self._monitor.has_had_lease(name):
            failure = f"node {name}, which has no Lease in namespace {LEASE_NAMESPACE}, fails"
            condition = (
                " unless it reports its status" if self._monitor.counts_status_reports else " unless it gets one"
            )
        if self._now < expiry < inf:
            yield expiry, f"{failure} {self._format_time(expiry)}{'' if is_silenced else condition}"
        elif real_seconds > 0:
            when = f"in {ceil(real_seconds)}s of real time"
            yield self._now, f"{failure} {when}{condition}"

        tainted_at = self._forecast_taint_time(node)
        names_by_time: dict[float, list[str]] = {}
        for pod in pods:
            if (time := self._forecast_eviction_time(pod, node, tainted_at)) <= MAX_TIME:
                names_by_time.setdefault(time, []).append(get_name(pod))
        for time, names in names_by_time.items():
            line = f"{format_noun_and_names('pod', names)} will be evicted from node {name} {self._format_time(time)}"
            if self._is_renewing(node) and is_marked_unknown(node):
                line += " unless the node recovers"
            elif self._is_failing(node, expiry) and expiry < time and (heartbeat := self._find_heartbeat(node, expiry)):
                line += f", {round(time - heartbeat)}s after the node's last heartbeat"
            yield time, line

    def _find_heartbeat(self, node: JsonObject, expiry: float) -> float | None:
        """Return the Unix time of the last heartbeat of a node whose timeout passes at `expiry`, if that is known."""
        if self._monitor is None:
            return None
        timeout_start = expiry - self._monitor.get_timeout(node)
        if timeout_start > parse_time(node["metadata"]["creationTimestamp"]):
            return timeout_start
        # The timeout of a node that failed before a restart or a snapshot load counts from the node's creation.
        return self._monitor.get_last_renewal_time(node)

    def _is_failing(self, node: JsonObject, expiry: float) -> bool:
        """Return whether a node's kubelet can no longer renew its Lease in time."""
        return _is_silenced(node) or (expiry <= self._now and self._external_kubelets.get_real_time_left(node) == 0)

    def _forecast_taint_time(self, node: JsonObject) -> float:
        """Return when a failing node gets or got the NoExecute taint, or infinity if no controller is due to add it."""
        expiry = self._get_expiry(node)
        if expiry == inf or not self._is_failing(node, expiry):
            return inf
        if isinstance(self._monitor, NodeLifecycleController):
            return self._monitor.forecast_taint_time(node, self._now)
        tainter = self._controllers.find_controller(NodeTaintController)
        # The controller does not know yet that the silenced nodes will fail, and evicts nothing once no node is ready.
        if tainter is None or self._are_all_nodes_failing:
            return inf
        return tainter.forecast_taint_time(node, expiry, self._now)

    def _forecast_eviction_time(self, pod: JsonObject, node: JsonObject, tainted_at: float) -> float:
        times = []
        if isinstance(self._monitor, NodeLifecycleController):
            time = self._monitor.forecast_eviction_time(pod, tainted_at)
            times.append(time if time > self._now else inf)
        evictor = self._controllers.find_controller(TaintEvictionController)
        if evictor is not None and not is_terminating(pod):
            times.append(evictor.forecast_eviction_time(pod, node, tainted_at, self._now))
        return min(times, default=inf)

    def _iter_container_backoffs(self, pod: JsonObject) -> Iterator[_Entry]:
        for container, time in self._list_backoffs(pod).items():
            if time > self._now:
                subject = f"container {container} in pod {get_name(pod)}"
                yield time, f"the back-off of {subject} ends {self._format_time(time)}"

    def _iter_job_backoffs(self, job: JsonObject) -> Iterator[_Entry]:
        controller = self._controllers.find_controller(UpstreamJobController)
        stored = self._store.get(JOBS, f"{job['metadata']['namespace']}/{get_name(job)}")
        if controller is not None and stored is not None:
            time = controller.get_backoff_end(job, list_pods(self._store, "Job", stored), self._now)
            if time < inf:
                yield time, f"the back-off of job {get_name(job)} ends {self._format_time(time)}"

    def _iter_replacement_backoffs(self, pods: Iterable[JsonObject]) -> Iterator[_Entry]:
        """Yield an entry for each finished pod that its controller keeps for a while, before it replaces the pod."""
        names_by_owner: dict[tuple[str, str, str], dict[str, str]] = {}  # the pods' names, by UID
        for pod in filter(is_finished, pods):
            if (owner := get_controller_of(pod)) and owner["kind"] in _BACKOFF_CONTROLLERS:
                names = names_by_owner.setdefault((owner["kind"], pod["metadata"]["namespace"], owner["name"]), {})
                names[pod["metadata"]["uid"]] = get_name(pod)
        for (kind, namespace, name), names in names_by_owner.items():
            controller = self._controllers.find_controller(_BACKOFF_CONTROLLERS[kind])
            ends = controller.get_backoff_ends(f"{namespace}/{name}") if controller is not None else {}
            for uid, time in ends.items():
                if uid in names and time > self._now:
                    subject = f"{kind.lower()} {name} after pod {names[uid]}"
                    yield time, f"the back-off of {subject} ends {self._format_time(time)}"

    def _format_time(self, time: float) -> str:
        return f"at {format_rfc3339(time)} (in {format_duration(max(0, round(time - self._now)))})"
