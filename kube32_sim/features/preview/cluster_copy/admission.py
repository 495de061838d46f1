"""Infer which optional admission plugins a real cluster runs.

The API does not list them. The flags of a self-hosted kube-apiserver do, and otherwise some plugins leave traces.
"""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass

from kube32_sim.apimachinery.meta import get_annotations, get_labels, get_nested
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apiserver.admission.plugins import placement
from kube32_sim.client.manifests import Manifest
from kube32_sim.features.preview.source.state import ClusterState
from kube32_sim.options.admission import DEFAULT_PLUGINS

OPENSHIFT_NODE_SELECTOR = "openshift.io/node-selector"
PLUGINS_BY_ANNOTATION = {
    OPENSHIFT_NODE_SELECTOR: "PodNodeSelector",
    placement.NODE_SELECTOR: "PodNodeSelector",
    placement.DEFAULT_TOLERATIONS: "PodTolerationRestriction",
    placement.ALLOWED_TOLERATIONS: "PodTolerationRestriction",
}
"""The annotations of a Namespace that restrict its pods, and the plugin that enforces each."""

# OwnerReferencesPermissionEnforcement is left out, because a preview does not know the user's permissions.
_COPIED_PLUGINS = frozenset(
    ("AlwaysPullImages", "DenyServiceExternalIPs", "ExtendedResourceToleration", *PLUGINS_BY_ANNOTATION.values())
)
_UNSIMULATED_POD_PLUGINS = frozenset(("AlwaysDeny", "ImagePolicyWebhook", "LimitPodHardAntiAffinityTopology"))


@dataclass(frozen=True, slots=True)
class InferredAdmission:
    """How the admission of a cluster differs from the default.

    Attributes:
        enabled, disabled: The plugins to switch on and off in the copy.
        assumed: Those of `enabled` for which the only evidence is a namespace's annotation.
        unsimulated: Enabled plugins that can reject a pod, and that the copy cannot run.
    """

    enabled: frozenset[str] = frozenset()
    disabled: frozenset[str] = frozenset()
    assumed: frozenset[str] = frozenset()
    unsimulated: frozenset[str] = frozenset()


def infer_admission(state: ClusterState, manifests: Sequence[Manifest]) -> InferredAdmission:
    """Return the admission settings of a real cluster. A simulator publishes its own, so nothing is inferred for it."""
    if state.server_profile:
        return InferredAdmission()
    namespaces = [*state.objects.get("Namespace", ()), *(item.obj for item in manifests if item.kind == "Namespace")]
    annotations = {name for namespace in namespaces for name in list_restricting_annotations(namespace)}
    flags = read_component_flags(state.pods, "kube-apiserver")
    # kube-apiserver cannot start without --etcd-servers. If that flag is absent, the server does not run as a pod or
    # takes its settings from a file, and its other flags are not visible either.
    if "etcd-servers" not in flags:
        assumed = frozenset(PLUGINS_BY_ANNOTATION[name] for name in annotations)
        observed = {"ExtendedResourceToleration"} if _has_added_resource_toleration(state) else set()
        return InferredAdmission(enabled=assumed | observed, assumed=assumed)
    enabled = frozenset(flags.get("enable-admission-plugins", "").split(","))
    disabled = frozenset(flags.get("disable-admission-plugins", "").split(",")).intersection(DEFAULT_PLUGINS)
    return InferredAdmission(
        enabled=enabled & _COPIED_PLUGINS,
        disabled=disabled,
        unsimulated=enabled & _UNSIMULATED_POD_PLUGINS,
    )


def read_component_flags(pods: Iterable[JsonObject], component: str) -> dict[str, str]:
    """Return the `--name=value` flags of a control plane component that runs as a pod, as kubeadm's do, or `{}`."""
    for pod in pods:
        if pod["metadata"].get("namespace") == "kube-system" and get_component(pod) == component:
            containers = get_nested(pod, "spec.containers") or ()
            words = [word for item in containers for field in ("command", "args") for word in item.get(field) or ()]
            return dict(word[2:].partition("=")[::2] for word in words if word.startswith("--"))
    return {}


def get_component(pod: JsonObject) -> str:
    """Return the name of the system component that a pod runs, from the labels that installers use, or ""."""
    labels = get_labels(pod)
    return labels.get("component") or labels.get("k8s-app", "")


def list_restricting_annotations(namespace: JsonObject) -> list[str]:
    """Return the names of a Namespace's annotations that restrict its pods. The object need not be valid."""
    annotations = namespace["metadata"].get("annotations")
    return [name for name in PLUGINS_BY_ANNOTATION if isinstance(annotations, dict) and annotations.get(name)]


def translate_project_selector(namespace: JsonObject) -> JsonObject:
    """Return a Namespace whose OpenShift node selector is also in the annotation that PodNodeSelector reads."""
    if OPENSHIFT_NODE_SELECTOR not in list_restricting_annotations(namespace):
        return namespace
    annotations = get_annotations(namespace)
    selectors = filter(None, (annotations.get(placement.NODE_SELECTOR), annotations[OPENSHIFT_NODE_SELECTOR]))
    annotations = {**annotations, placement.NODE_SELECTOR: ",".join(selectors)}
    return {**namespace, "metadata": {**namespace["metadata"], "annotations": annotations}}


def _has_added_resource_toleration(state: ClusterState) -> bool:
    """Return whether a pod tolerates the taint of its extended resource although its template does not."""
    taints = {taint.get("key") for node in state.nodes for taint in get_nested(node, "spec.taints") or ()}
    if not any(taints.intersection(get_nested(node, "status.allocatable") or ()) for node in state.nodes if taints):
        return False
    kinds = ("Deployment", "ReplicaSet", "StatefulSet", "Job")
    owners = {kind: state.index_objects(kind) for kind in kinds}
    for pod in state.pods:
        spec = pod.get("spec") or {}
        tolerations = [
            item for item in placement.list_resource_tolerations(spec) if item in spec.get("tolerations", ())
        ]
        for reference in pod["metadata"].get("ownerReferences") or () if tolerations else ():
            owner = owners.get(reference.get("kind"), {}).get((pod["metadata"]["namespace"], reference.get("name")))
            if owner and tolerations[0] not in (get_nested(owner, "spec.template.spec.tolerations") or ()):
                return True
    return False
