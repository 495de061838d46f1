"""Build the pods that a controller would create for a new workload.

Pods are built with the same functions that the simulator's controllers use. Deployments, DaemonSets and Jobs have both
a kube32 and an upstream variant. The `workloads` module then names the pods and runs admission.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, replace

from kube32_controllers.common.job.pods import build_job_pod, is_indexed
from kube32_controllers.common.job.policies import FAILURE_COUNT_ANNOTATION, has_backoff_limit_per_index
from kube32_controllers.common.util.pod_control import build_pod_from_template, compute_template_hash
from kube32_controllers.kube32 import daemonset, deployment, job
from kube32_controllers.upstream.daemonset.pods import build_daemon_pod, match_nodes
from kube32_controllers.upstream.statefulset.identity import build_stateful_pod

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.client.runtime.controller import build_object_reference

TEMPLATE_LABEL = deployment.HASH_LABEL  # its value is also the name suffix of a Deployment's ReplicaSet
REVISION_LABEL = "controller-revision-hash"


@dataclass(frozen=True, slots=True)
class PodFactory:
    """The number of pods that a workload needs, and the functions that build and name them.

    Attributes:
        build_pod: Builds the pod with the given index. The caller sets its name.
        empty_reason: The explanation to show if `count` is 0.
        prefix: The prefix of generated names.
        name: Returns the fixed name for an index. None if names are generated.
        identical: Whether the pods differ only in their names.
        controller: The object whose selector the default topology spread constraints use.
    """

    count: int
    build_pod: Callable[[int], JsonObject]
    empty_reason: str
    prefix: str = ""
    name: Callable[[int], str] | None = None
    identical: bool = True
    volume_paths: Sequence[str] = ()
    controller: JsonObject | None = None


def create_pod_factory(
    obj: JsonObject, nodes: Sequence[JsonObject], *, upstream: bool, bind_daemon_pods: bool
) -> PodFactory:
    """Return the pod factory for a validated workload.

    Args:
        upstream: Deployments, DaemonSets and Jobs follow kube-controller-manager instead of kube32.
        bind_daemon_pods: Set the node name of DaemonSet pods, because the scheduler ignores their node affinity.
    """
    if upstream and obj["kind"] == "DaemonSet":
        return _build_upstream_daemon_set_factory(obj, nodes, bind=bind_daemon_pods)
    builder = _FACTORIES[obj["kind"]]
    return (_UPSTREAM_FACTORIES.get(obj["kind"], builder) if upstream else builder)(obj, nodes)


def _build_reference(obj: JsonObject) -> JsonObject:
    return build_object_reference(obj["apiVersion"], obj["kind"], obj)


def _get_name_prefix(obj: JsonObject) -> str:
    return f"{obj['metadata']['name']}-"


def _build_single_pod_factory(obj: JsonObject, nodes: Sequence[JsonObject]) -> PodFactory:
    prefix, name = obj["metadata"].get("generateName", ""), obj["metadata"]["name"]
    return PodFactory(1, lambda _: obj, "", prefix, None if prefix else lambda _: name)


def _build_deployment_factory(obj: JsonObject, nodes: Sequence[JsonObject]) -> PodFactory:
    return _build_replicated_factory(obj, {TEMPLATE_LABEL: deployment.compute_pod_template_hash(obj)})


def _build_upstream_deployment_factory(obj: JsonObject, nodes: Sequence[JsonObject]) -> PodFactory:
    spec, prefix = obj["spec"], _get_name_prefix(obj)
    revision = spec["template"]["metadata"].get("labels", {}).get(TEMPLATE_LABEL) or compute_template_hash(
        spec["template"]
    )
    labels = {**spec["selector"].get("matchLabels", {}), TEMPLATE_LABEL: revision}
    replica_set = {
        **obj,
        "kind": "ReplicaSet",
        "metadata": {**obj["metadata"], "name": prefix + revision},
        "spec": {**spec, "selector": {**spec["selector"], "matchLabels": labels}},
    }
    factory = replace(_build_replicated_factory(replica_set, {TEMPLATE_LABEL: revision}), prefix=prefix)
    return replace(factory, count=0, empty_reason="spec.paused is true") if obj["spec"].get("paused") else factory


def _build_replica_set_factory(obj: JsonObject, nodes: Sequence[JsonObject]) -> PodFactory:
    return _build_replicated_factory(obj, {})


def _build_replicated_factory(obj: JsonObject, labels: dict[str, str]) -> PodFactory:
    spec, owner, prefix = obj["spec"], _build_reference(obj), _get_name_prefix(obj)

    def build_pod(index: int) -> JsonObject:
        return build_pod_from_template(spec["template"], owner, prefix, labels)

    return PodFactory(spec["replicas"], build_pod, "spec.replicas is 0", prefix, controller=obj)


def _build_stateful_set_factory(obj: JsonObject, nodes: Sequence[JsonObject]) -> PodFactory:
    spec, prefix = obj["spec"], _get_name_prefix(obj)
    start = spec.get("ordinals", {}).get("start", 0)
    revision = f"{prefix}{compute_template_hash(spec['template'])}"

    def build_pod(index: int) -> JsonObject:
        return build_stateful_pod(obj, spec["template"], start + index, revision)

    return PodFactory(
        spec["replicas"],
        build_pod,
        "spec.replicas is 0",
        name=lambda index: f"{prefix}{start + index}",
        identical=False,
        volume_paths=_list_volume_paths(spec),
        controller=obj,
    )


def _get_claim_names(spec: JsonObject) -> list[str]:
    return [claim["metadata"]["name"] for claim in spec.get("volumeClaimTemplates") or ()]


def _list_volume_paths(spec: JsonObject) -> list[str]:
    """Return the StatefulSet field path of each volume of its pods, in order."""
    claims, volumes = _get_claim_names(spec), spec["template"]["spec"].get("volumes") or ()
    indexes = [index for index, volume in enumerate(volumes) if volume["name"] not in claims]
    from_claims = [f"spec.volumeClaimTemplates[{index}]" for index in range(len(claims))]
    return from_claims + [f"spec.template.spec.volumes[{index}]" for index in indexes]


def _build_daemon_set_factory(obj: JsonObject, nodes: Sequence[JsonObject]) -> PodFactory:
    owner, targets = _build_reference(obj), daemonset.find_matching_nodes(obj, nodes)

    def build_pod(index: int) -> JsonObject:
        return daemonset.build_pod(obj, owner, targets[index])

    return PodFactory(
        len(targets), build_pod, "no node matches its nodeSelector", _get_name_prefix(obj), identical=False
    )


def _build_upstream_daemon_set_factory(obj: JsonObject, nodes: Sequence[JsonObject], *, bind: bool) -> PodFactory:
    """Return a factory that builds one DaemonSet pod per eligible node, as kube-controller-manager does."""
    revision = compute_template_hash(obj["spec"]["template"])
    targets = [name for name, eligible in match_nodes(obj, nodes).items() if eligible]

    def build_pod(index: int) -> JsonObject:
        pod = build_daemon_pod(obj, targets[index], revision)
        if bind:
            pod["spec"]["nodeName"] = targets[index]
        return pod

    return PodFactory(
        len(targets),
        build_pod,
        "no node satisfies its node selector, affinity and tolerations",
        _get_name_prefix(obj),
        identical=False,
    )


def _build_job_factory(obj: JsonObject, nodes: Sequence[JsonObject]) -> PodFactory:
    owner, count = _build_reference(obj), job.compute_desired_active_count(obj)
    return PodFactory(count, lambda _: job.build_pod(obj, owner), "spec.parallelism is 0", _get_name_prefix(obj))


def _build_upstream_job_factory(obj: JsonObject, nodes: Sequence[JsonObject]) -> PodFactory:
    """Return a factory for the initial pods of a Job, as kube-controller-manager would create them.

    The count is `parallelism`, capped at `completions` if that is set. A suspended Job has no pods.
    """
    spec, owner, has_indexes = obj["spec"], _build_reference(obj), is_indexed(obj)
    annotations = {FAILURE_COUNT_ANNOTATION: "0"} if has_backoff_limit_per_index(obj) else {}
    count = min(spec["parallelism"], spec.get("completions", spec["parallelism"]))
    empty_reason = "spec.parallelism or spec.completions is 0"
    if spec.get("suspend"):
        count, empty_reason = 0, "spec.suspend is true"

    def build_pod(index: int) -> JsonObject:
        return build_job_pod(obj, owner, index if has_indexes else -1, annotations)

    return PodFactory(count, build_pod, empty_reason, _get_name_prefix(obj), identical=not has_indexes)


_UPSTREAM_FACTORIES: Mapping[str, Callable[[JsonObject, Sequence[JsonObject]], PodFactory]] = {
    "Deployment": _build_upstream_deployment_factory,
    "Job": _build_upstream_job_factory,
}
_FACTORIES: Mapping[str, Callable[[JsonObject, Sequence[JsonObject]], PodFactory]] = {
    "Pod": _build_single_pod_factory,
    "Deployment": _build_deployment_factory,
    "ReplicaSet": _build_replica_set_factory,
    "ReplicationController": _build_replica_set_factory,
    "StatefulSet": _build_stateful_set_factory,
    "DaemonSet": _build_daemon_set_factory,
    "Job": _build_job_factory,
}
