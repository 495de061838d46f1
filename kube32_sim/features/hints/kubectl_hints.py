"""Explain the kubectl and Helm commands that would otherwise hang, or print an empty answer without a reason.

kubectl names its command in a request header. That tells `rollout history` from `describe`, which sends the same
request and needs no warning. Helm is recognized by its User-Agent. The responses to other clients are unchanged.
"""

from dataclasses import dataclass
from math import ceil

import orjson
from aiohttp import web

from kube32_sim.apimachinery import errors, quantity
from kube32_sim.apimachinery.group_resources import NODES, PODS, REPLICA_SETS, SERVICES
from kube32_sim.apimachinery.meta import get_annotations, get_name, get_nested
from kube32_sim.apimachinery.options import LogOptions
from kube32_sim.apimachinery.output.commands import Commands
from kube32_sim.apimachinery.paths import Endpoint, RequestTarget
from kube32_sim.apimachinery.serializer.negotiation import get_body_encoding
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.node_state import MEMORY_FREE_ANNOTATION, has_simulated_kubelet, reports_free_resources
from kube32_sim.apis.core.pod.state import is_terminating
from kube32_sim.apis.kube32.memory import WASM_PAGE
from kube32_sim.apis.sim.annotations import get_node_fault
from kube32_sim.apiserver.endpoints.bodies import decode_untyped
from kube32_sim.apiserver.endpoints.request_context import HandlerFunc, RequestContext
from kube32_sim.apiserver.endpoints.responses import build_warning_header
from kube32_sim.apiserver.registry import logs
from kube32_sim.apiserver.registry.registry import Registry
from kube32_sim.features.hints.cluster_address import ClusterAddress
from kube32_sim.features.strict.warnings import read_with_warning
from kube32_sim.features.why.diagnosis import describe_finalizer_wait
from kube32_sim.kubelet.runtime.explain import explain_containers
from kube32_sim.kubelet.runtime.manager import ContainerRuntime
from kube32_sim.options.releases import USE_RELEASE_0_2

_USE_KUBERNETES = "use --profile kubernetes to simulate Kubernetes"
_USE_LATER_WORKLOADS = f"{USE_RELEASE_0_2}, or {_USE_KUBERNETES}"
_HELM_WAITS_FOR_ADDRESS = (
    "on a board, this --wait never ends, because kube32 gives a Service no cluster IP; "
    "set clusterIP to None, or use Helm 4's plain --wait"
)


@dataclass(frozen=True)
class KubectlHints:
    """Middleware that adds a warning or an error to the requests of certain kubectl and Helm commands.

    Attributes:
        has_kube32_workloads: Workloads have kube32's controllers, which keep no revisions and ignore StatefulSets.
        checks_helm_services: The server imitates a kube32 on which only a Service keeps Helm 3's `--wait` from ending.
        pod_stop_latency: Seconds that a simulated kubelet takes to remove a pod whose containers have ended.
    """

    registry: Registry
    runtime: ContainerRuntime
    address: ClusterAddress
    has_kube32_workloads: bool
    checks_helm_services: bool
    pod_stop_latency: float

    def wrap(self, handler: HandlerFunc, endpoint: Endpoint, target: RequestTarget) -> HandlerFunc:
        async def handle(context: RequestContext, accept: str) -> web.StreamResponse:
            command = context.request.headers.get("Kubectl-Command", "").partition(" ")[2]
            if command in ("attach", "debug", "exec", "logs") and context.info.name:
                self._check_container_request(command, context)
            elif (command, endpoint.verb) == ("debug", "create"):
                encoding = get_body_encoding(context.request.content_type)
                self._check_debugging_copy(decode_untyped(await context.request.read(), encoding, ("v1", "Pod")))
            elif self.has_kube32_workloads and _is_helm_waiting_for_replica_set(context, accept):
                status = self._commands_for(context).kubectl(
                    "rollout", "status", "deployment", "-n", context.info.namespace
                )
                raise errors.bad_request(
                    "Helm would wait forever for a ReplicaSet, which kube32 before 0.2 never creates; "
                    f"omit --wait and --atomic and run `{status}` instead, use Helm 4's plain --wait, "
                    f"{_USE_LATER_WORKLOADS}"
                )
            elif self.checks_helm_services and (service := self._find_service_that_helm_awaits(context, accept)):
                if not service["spec"].get("clusterIP"):
                    raise errors.bad_request(_HELM_WAITS_FOR_ADDRESS)
                return await read_with_warning(handler, context, accept, _HELM_WAITS_FOR_ADDRESS)
            response = await handler(context, accept)
            if (
                command
                and isinstance(response, web.Response)
                and response.status == 200
                and (warning := self._explain_response(command, context, response))
            ):
                response.headers.add(*build_warning_header(warning))
            return response

        is_relevant = endpoint.verb in ("get", "list") or endpoint.subresource in (
            "attach",
            "ephemeralcontainers",
            "exec",
        )
        creates_pod = (endpoint.verb, target.resource_type.group_resource) == ("create", PODS)
        return handle if is_relevant or creates_pod else handler

    def _commands_for(self, context: RequestContext) -> Commands:
        return self.address.build_commands(context.request)

    def _find_service_that_helm_awaits(self, context: RequestContext, accept: str) -> JsonObject | None:
        """Return the Service that Helm reads to see whether it has a cluster IP, unless it needs none."""
        if context.resource_type.group_resource != SERVICES or not _is_helm_waiting(context, accept):
            return None
        stored = self.registry.store.get(SERVICES, f"{context.info.namespace}/{context.info.name}")
        if stored is None:
            return None
        service = stored.get_object()
        needs_none = service["spec"].get("type") == "ExternalName" or service["spec"].get("clusterIP") == "None"
        return None if needs_none else service

    def _check_debugging_copy(self, pod: JsonObject) -> None:
        """Reject `kubectl debug -i --copy-to` on boards, because kubectl would wait forever for the added container."""
        match get_nested(pod, "spec.containers"):
            case [{"name": first}, *_, {"stdin": True}] if all(
                reports_free_resources(node.get_object()) for node in self.registry.store.list(NODES)
            ):
                raise errors.bad_request(
                    f"a board runs only a pod's first container; debug that one with -c {first}, or {_USE_KUBERNETES}"
                )

    def _check_container_request(self, command: str, context: RequestContext) -> None:
        """Reject a request for a container that a board will not start, and explain an empty log."""
        request = context.to_write_request()
        if (command, context.info.plural) == ("debug", "nodes"):
            _check_room_to_debug(self.registry.get(request).get_object())
        if context.info.plural != "pods" or not request.subresource:
            return
        pod = self.registry.get(request).get_object()
        node = self.registry.store.get(NODES, pod["spec"].get("nodeName", ""))
        is_on_board = node is not None and reports_free_resources(node.get_object())
        first, *others = (spec["name"] for spec in pod["spec"]["containers"])
        container = (context.query.get("container") or (first,))[0]
        # The kubelet of an external board may run more containers than kube32's does.
        is_never_started = container in others and self.runtime.find_record(pod) is not None
        if is_on_board and (is_never_started or request.subresource == "ephemeralcontainers"):
            raise errors.bad_request(
                f"pod {request.name} is on a board, which runs only a pod's first container and no ephemeral ones; "
                f"select that container with -c {first}, or {_USE_KUBERNETES}"
            )
        if request.subresource == "log" and (warning := self._explain_silence(pod, context).get(container)):
            log = logs.read(self.registry, request, LogOptions(container, "previous" in context.query, tail_lines=1))
            context.warnings += [] if log is None or log.chunks else [warning]

    def _explain_silence(self, pod: JsonObject, context: RequestContext) -> dict[str, str]:
        """Return a warning for each container whose program is neither run nor described, by name."""
        why = self._commands_for(context).kube32_sim("why", f"pod/{get_name(pod)}", "-n", pod["metadata"]["namespace"])
        return {
            each.name: (
                f"container {each.name} prints nothing, because its program is not simulated; to give it a log, use a "
                f"ContainerBehavior or the annotation sim.kube32.io/log; `{why}` says more"
            )
            for each in explain_containers(pod, self.runtime)
            if each.source == "Default" and self.runtime.find_record(pod) is not None
        }

    def _explain_response(self, command: str, context: RequestContext, response: web.Response) -> str:
        """Return the warning for a successful read, or ""."""
        match command.split(), context.info.plural:
            case ["rollout", "history" | "undo"], "replicasets" | "controllerrevisions" if self.has_kube32_workloads:
                return (
                    "kube32 before 0.2 keeps no rollout history; to go back, apply the earlier manifest, "
                    f"{_USE_LATER_WORKLOADS}"
                )
            case ["rollout", "status"], "statefulsets" if self.has_kube32_workloads:
                return (
                    "kube32 before 0.2 has no StatefulSet controller, so this rollout will not finish; "
                    f"{_USE_LATER_WORKLOADS}"
                )
            case ["top", _], _ if context.info.group == "metrics.k8s.io":
                return self._explain_zero_usage(context, _list_metrics(response.body)) or ""
            case ["attach"], "pods" if context.info.verb == "get":
                # kubectl shows no warnings of the stream itself, and this request does not name the container yet.
                pod = self.registry.get(context.to_write_request()).get_object()
                warnings = [
                    self._explain_silence(pod, context).get(spec["name"], "") for spec in pod["spec"]["containers"]
                ]
                return warnings[0] if all(warnings) else ""
            case ["delete" | "drain"], "pods" if context.info.verb == "get" and self.registry.clock.mode == "Virtual":
                # These commands read a single pod only to wait for it, so `--wait=false` gets no warning.
                return self._explain_frozen_deletion(context) or ""
        return ""

    def _explain_zero_usage(self, context: RequestContext, metrics: list[JsonObject]) -> str | None:
        """Return a warning if `kubectl top` would show nothing but zeros."""
        if not _shows_only_zeros(metrics):
            return None
        scope = ("-n", context.info.namespace) if context.info.namespace else ("-A",)
        exact = self._commands_for(context).kubectl("get", "podmetrics", *scope)
        if not any(map(self._is_usage_simulated, metrics)):
            return f"kubectl top shows less than 1Mi as 0Mi; run `{exact}` for exact values"
        return (
            "simulated memory usage follows the requests, and kubectl top shows less than 1Mi as 0Mi; set "
            "requests, a ContainerBehavior's usage, or the annotations sim.kube32.io/cpu-usage and "
            f"sim.kube32.io/memory-usage, and run `{exact}` for exact values"
        )

    def _is_usage_simulated(self, metrics: JsonObject) -> bool:
        """Return whether the metrics of a pod or a node come from a simulated kubelet, and not from an upload."""
        node = get_name(metrics)
        if namespace := metrics["metadata"].get("namespace"):
            pod = self.registry.store.get(PODS, f"{namespace}/{get_name(metrics)}")
            node = pod.get_field_value("spec.nodeName") if pod else ""
        return has_simulated_kubelet(logs.get_node(self.registry, node))

    def _explain_frozen_deletion(self, context: RequestContext) -> str | None:
        """Return a warning if a pod's deletion waits for the virtual clock, and not for another program."""
        stored = self.registry.store.get(PODS, context.to_write_request().key)
        if stored is None or not is_terminating(pod := stored.get_object()) or describe_finalizer_wait(pod):
            return None
        node = self.registry.store.get(NODES, pod["spec"].get("nodeName", ""))
        if node is not None and not node.summarize(has_simulated_kubelet):
            return None
        is_cut_off = node is not None and get_node_fault(node.get_object()).silences_node
        first_step = f"clear the fault of node {pod['spec']['nodeName']}, and then " if is_cut_off else ""
        # kubectl prints equal warnings once, so the pod's name would repeat this one for each pod of a drain.
        seconds = ceil(pod["metadata"].get("deletionGracePeriodSeconds", 0) + self.pod_stop_latency)
        advance = self._commands_for(context).kube32_sim("clock", "advance", f"{seconds}s")
        return (
            "kubectl is waiting for a pod to terminate, but the virtual clock moves only when you advance it; "
            f"{first_step}run `{advance}` in another terminal"
        )


def _is_helm_waiting_for_replica_set(context: RequestContext, accept: str) -> bool:
    lists_replica_sets = context.resource_type.group_resource == REPLICA_SETS and "labelSelector" in context.query
    return lists_replica_sets and _is_helm_waiting(context, accept)


def _is_helm_waiting(context: RequestContext, accept: str) -> bool:
    """Return whether a request comes from Helm 3's `--wait` or Helm 4's `--wait=legacy`.

    These use a typed client, which accepts several media types. Helm 4's plain `--wait` sends the same URLs. Like
    a template's `lookup`, it uses a dynamic client, which accepts only JSON.
    """
    return context.request.headers.get("User-Agent", "").startswith("Helm/") and accept.startswith(
        ("application/vnd.kubernetes.protobuf", "application/json, */*")
    )


def _check_room_to_debug(node: JsonObject) -> None:
    """Reject `kubectl debug node/NAME` for a full board, because kubectl would wait for its pod without a timeout."""
    free = quantity.parse_amount(
        get_annotations(node).get(MEMORY_FREE_ANNOTATION) or get_nested(node, "status.allocatable.memory")
    )
    if reports_free_resources(node) and free < WASM_PAGE:
        raise errors.bad_request(
            f"a debugging pod needs {WASM_PAGE // 1024}Ki of memory, but node {get_name(node)} has {free // 1024}Ki "
            f"free; delete one of its pods, or {_USE_KUBERNETES}"
        )


def _list_metrics(body: object) -> list[JsonObject]:
    """Return the objects in a JSON response of the Metrics API."""
    document = orjson.loads(body) if isinstance(body, bytes) and body.startswith(b"{") else {"items": []}
    return list(document.get("items", [document]))


def _shows_only_zeros(metrics: list[JsonObject]) -> bool:
    """Return whether each row has no memory, or would be printed as `0m` and `0Mi`."""
    usages = [each["usage"] for item in metrics for each in item.get("containers", [item])]
    # A board reports no CPU until it has taken two samples.
    rows = [[quantity.parse_value(usage.get(name, "0")) for name in ("cpu", "memory")] for usage in usages]
    return bool(rows) and all(memory == 0 or (cpu == 0 and memory < 2**20) for cpu, memory in rows)
