"""Decide when to inject a run's fault. The faults themselves are those that any test can use."""

from __future__ import annotations

import glob
from contextlib import suppress

from kube32_sim.apimachinery import group_resources
from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.meta import get_nested
from kube32_sim.client import PODS
from kube32_sim.cluster.python_api import ClientRequest
from kube32_sim.features.faults.inject import FaultError, inject_node_fault, inject_pod_fault
from kube32_sim.features.faults.named import build_rule
from kube32_sim.features.faults.scenario import WatchFault
from kube32_sim.storage.objects import StoredObject
from kube32_sim.testing.exploration.faults import describe
from kube32_sim.testing.exploration.outcome import ACTIVE, Fault, ObjectRecord, RequestRecord
from kube32_sim.testing.exploration.recorder import Recorder


class Injector:
    """Injects one fault when its target appears."""

    def __init__(self, fault: Fault, recorder: Recorder) -> None:
        self._fault = fault
        self._recorder = recorder
        self._cluster = recorder.cluster
        # This is the UID of the pod that the fault targets. It stays empty until that pod reaches the targeted phase.
        self._pod_uid = ""
        self._is_due = False
        self._lost_node = ""
        self._may_return_node = False
        self._client = ("", "")  # the user agent and user whose request got the fault

    @property
    def awaits_eviction(self) -> bool:
        """Whether the pod's node is lost, and the pod has not been evicted from it yet."""
        return bool(self._lost_node) and self._recorder.objects.records[self._pod_uid].state in ACTIVE

    @property
    def has_outage(self) -> bool:
        scenario = self._cluster.faults.active
        return self._fault.name == "outage" and scenario is not None and scenario.has_outage

    def _record_injection(self) -> None:
        outcome = self._recorder.outcome
        if self._recorder.test.is_in_test_code():
            outcome.fault_line = self._recorder.test.get_line()
        outcome.fault_step = self._recorder.add_to_timeline(f"FAULT: {describe(self._fault)}")

    def on_request(self, record: RequestRecord, request: ClientRequest, user: str) -> bool:
        if request.verb in ("delete", "deletecollection") and self._lost_node:
            self._may_return_node = True
        fault = self._fault
        if (record.target, record.is_local) != (fault.target, fault.is_local) or fault.name == "killed":
            return self.has_outage and (request.user_agent, user) == self._client
        # The rule fires once, and this request is the next to be evaluated, so the rule need not name the object.
        resource = "/".join(filter(None, (request.resource, request.subresource)))
        rule = build_rule(request.verb, resource, fault.name)
        rule["match"]["groups"] = [request.group]
        if user:
            rule["match"]["users"] = [user]
        elif request.user_agent:
            rule["match"]["userAgents"] = [glob.escape(request.user_agent)]
        try:
            self._cluster.faults.add_rule(rule)
        except ApiError:  # A rule is rejected if the API does not serve its verb and resource.
            return False
        self._client = (request.user_agent, user)
        self._record_injection()
        return True

    def on_watch(self) -> WatchFault:
        return WatchFault(ending="Expired", silence=1.0) if self._fault.name == "expire-before" else WatchFault()

    def on_watch_event(self, target: str) -> bool:
        if target == self._fault.target and self._recorder.outcome.fault_step is None:
            self._record_injection()
        return target == self._fault.target

    async def end_lasting_fault(self) -> None:
        """End an outage, or bring a lost node back, so that the test's teardown finds a healthy cluster."""
        if self.has_outage:
            self._cluster.faults.clear()
        if node := self._lost_node:
            self._lost_node = ""
            self._recorder.add_to_timeline(f"  node {node} returns")
            await inject_node_fault(self._cluster.client, [node], None)

    async def on_local_write(self, target: str, pod: StoredObject, container: str) -> None:
        if (target, "killed") != (self._fault.target, self._fault.name):
            return
        with suppress(ApiError, FaultError):
            await inject_pod_fault(self._cluster.client, pod.namespace, pod.name, "crash:137", container)
            self._record_injection()
            # Hold back the response until the kubelet has killed the program, so that the program never sees it.
            await self._cluster.clock.task_counter.wait_until_idle()

    def on_pod(self, record: ObjectRecord, stored: StoredObject) -> None:
        if self._lost_node and not self.awaits_eviction and len(record.history) == 1:
            self._may_return_node = True
        if f"{record.target}-{record.state.lower()}" == self._fault.target and not self._pod_uid:
            self._pod_uid = stored.uid
            clock = self._cluster.clock
            clock.call_at(clock.now() + self._fault.delay, self._start_pod_fault)

    async def on_tick(self, is_client_waiting: bool) -> None:
        """Inject a pod fault once the client has dealt with the pod's phase, or bring a lost node back."""
        if self._pod_uid and is_client_waiting and self._recorder.has_read_latest_state:
            self._start_pod_fault()
        # Bring the node back once the client has dealt with the loss, by deleting something or by getting the pod
        # replaced. Otherwise even correct code would hang, because the pods of a lost node never finish terminating,
        # and the cluster may have no other node for the replacement.
        if self._lost_node and self._may_return_node and not self.awaits_eviction:
            await self.end_lasting_fault()

    def _start_pod_fault(self) -> None:
        if not self._is_due:
            self._is_due = True
            self._cluster.clock.spawn(self._inject_pod_fault(), "exploration fault")

    async def _inject_pod_fault(self) -> None:
        record = self._recorder.objects.records[self._pod_uid]
        pod = self._cluster.store.get_by_uid(self._pod_uid)
        if pod is None or not self._recorder.allows_faults or not self._fault.target.endswith(record.state.lower()):
            return
        node = get_nested(pod.get_object(), "spec.nodeName")
        if self._fault.name == "node-lost" and not self._can_lose(node):
            return
        victims = self._list_pods_on(node) if self._fault.name == "node-lost" else [record]
        client = self._cluster.client
        self._record_injection()
        try:
            if self._fault.name == "deleted":
                await client.delete(PODS, pod.namespace, pod.name)
            elif self._fault.name == "evicted":
                await inject_pod_fault(client, pod.namespace, pod.name, "evict")
            else:
                await inject_node_fault(client, [node], "stopped")
                self._lost_node = node
        except (ApiError, FaultError):
            # The fault cannot be applied to the pod in its current state, so undo the record of its injection.
            self._recorder.outcome.fault_step = None
            return
        for victim in victims:
            victim.is_victim = True

    def _can_lose(self, node: str | None) -> bool:
        """Return whether the pod has a node on which no other pod runs the code under test."""
        pods = self._cluster.store.list_by_field(group_resources.PODS, "spec.nodeName", node or "")
        others = (pod for pod in pods if pod.uid != self._pod_uid)
        return bool(node) and not any(map(self._recorder.list_local_containers, others))

    def _list_pods_on(self, node: str) -> list[ObjectRecord]:
        pods = self._cluster.store.list_by_field(group_resources.PODS, "spec.nodeName", node)
        records = (self._recorder.objects.records.get(pod.uid) for pod in pods)
        return [record for record in records if record is not None and record.state in ACTIVE]
