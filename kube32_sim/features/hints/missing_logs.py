"""Warn a client that a container's log is on another replica, was lost when a server stopped, or was never uploaded.

Logs exist only in the memory of the server that ran the kubelet, so they would otherwise just look empty.
"""

from collections.abc import Callable

from aiohttp import web

from kube32_sim.apimachinery.group_resources import LEASES, PODS
from kube32_sim.apimachinery.meta import get_annotations, get_nested
from kube32_sim.apimachinery.options import LogOptions, parse_log_options
from kube32_sim.apimachinery.paths import Endpoint, RequestTarget
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.node_state import has_kube32_kubelet
from kube32_sim.apis.sim.annotations import LOG
from kube32_sim.apiserver.endpoints.request_context import HandlerFunc, RequestContext
from kube32_sim.apiserver.registry import logs
from kube32_sim.apiserver.registry.registry import Registry
from kube32_sim.options import LeaderElectionOptions
from kube32_sim.storage.objects import StoredObject

LOST_WARNING = (
    "the log may be incomplete: logs are kept only in memory, so what this container wrote before the simulator "
    "restarted or its leader changed was lost"
)


class MissingLogs:
    """Middleware for requests for logs. `is_leader` returns None if leader election is disabled."""

    def __init__(
        self, registry: Registry, election: LeaderElectionOptions, is_leader: Callable[[], bool | None]
    ) -> None:
        self._registry = registry
        self._lease_key = f"{election.leader_elect_resource_namespace}/{election.leader_elect_resource_name}"
        self._is_leader = is_leader
        self._earlier_pods: dict[str, StoredObject] = {}  # by UID, as they were at the takeover

    def record_takeover(self) -> None:
        """Record that this server starts its kubelets now, and lacks what containers have written so far."""
        self._earlier_pods = {pod.uid: pod for pod in self._registry.store.list_unordered(PODS)}

    def wrap(self, handler: HandlerFunc, endpoint: Endpoint, target: RequestTarget) -> HandlerFunc:
        async def handle(context: RequestContext, accept: str) -> web.StreamResponse:
            options = parse_log_options(context.query, context.info.name)
            context.warnings += self.list_warnings(context.info.namespace, context.info.name, options)
            return await handler(context, accept)

        return handle if (endpoint.subresource, endpoint.verb) == ("log", "get") else handler

    def list_warnings(self, namespace: str, name: str, options: LogOptions) -> list[str]:
        """Return why this server may lack a part of a pod's log, or an empty list if it has all of it."""
        store = self._registry.store
        pod = store.get(PODS, f"{namespace}/{name}")
        expects_upload = pod is not None and logs.expects_upload(self._registry, pod.get_object())
        if pod is not None and LOG in get_annotations(pod.get_object()) and not expects_upload:
            return []  # This log is part of the stored pod.
        if self._is_leader() is False:
            lease = store.get(LEASES, self._lease_key)
            holder = (lease and get_nested(lease.get_object(), "spec.holderIdentity")) or ""
            address = holder.partition("_")[0] or "none is elected yet"
            return [f"this replica has only the logs that were uploaded to it; ask the leader ({address}) for others"]
        if pod is not None and expects_upload and (warning := self._explain_missing_upload(pod.get_object())):
            return [warning]
        if pod is None or pod.uid not in self._earlier_pods:
            return []
        earlier = self._earlier_pods[pod.uid].get_object()
        return [LOST_WARNING] if logs.had_started(earlier, pod.get_object(), options) else []

    def _explain_missing_upload(self, pod: JsonObject) -> str | None:
        """Return a warning if a pod's kubelet has not uploaded the log of a container that may have run."""
        container = pod["spec"]["containers"][0]["name"]
        if self._registry.logs.get(pod, container) is not None or logs.is_reported_as_never_started(pod, container):
            return None
        # The text names neither the pod nor its node, so that a fleet's script gets this warning only once.
        problem = "the pod's kubelet has uploaded no log for it since the server started"
        if has_kube32_kubelet(logs.get_node(self._registry, pod["spec"]["nodeName"])):
            return f"{problem}; kube32 uploads new lines shortly after a pod writes them"
        return (
            f"{problem}; "
            'it must POST lines such as {"epoch":1,"seq":1,"m":"hello"} to '
            "/api/v1/namespaces/NAMESPACE/pods/NAME/log"
        )
