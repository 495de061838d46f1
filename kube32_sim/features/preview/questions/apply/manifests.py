"""Apply manifests to the copy of a cluster as `kubectl apply` does, and arrange hooks as Helm and Argo CD do."""

from collections.abc import Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import cached_property
from itertools import chain
from typing import Any

import orjson
from kube32_controllers.common.util.source import to_resource

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.group_resources import API_SERVICES, CRD_KIND
from kube32_sim.apimachinery.leniency import LAST_APPLIED
from kube32_sim.apimachinery.meta import get_annotations, get_namespaced_name, get_nested, get_storage_key
from kube32_sim.apimachinery.patch.three_way import build_patch
from kube32_sim.apimachinery.resources import ResourceType
from kube32_sim.apimachinery.serializer import field_validation
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.users import ADMIN
from kube32_sim.apis.apiextensions.decoding import decode_custom_resource
from kube32_sim.apis.builtin import get_deprecation_warning
from kube32_sim.apis.unknown_kinds import is_custom_group
from kube32_sim.apiserver.registry.field_manager import format_last_applied
from kube32_sim.client.input_problems import InputProblem
from kube32_sim.client.manifests import Manifest
from kube32_sim.features.boards.hints import uses_hardware
from kube32_sim.features.preview.cluster_copy.admission import translate_project_selector
from kube32_sim.features.preview.cluster_copy.loading import assume_ready, without_conversion_webhook
from kube32_sim.features.preview.cluster_copy.running import ClusterCopy
from kube32_sim.features.preview.results import PreviewError, Workload
from kube32_sim.features.preview.source.decoding import decode_strictly, describe_unknown_kind, strip_server_fields
from kube32_sim.features.preview.source.described_nodes import complete_node, index_node_types
from kube32_sim.features.preview.source.kinds import WORKLOAD_KINDS, get_kind_key
from kube32_sim.features.preview.source.release import runs_real_release
from kube32_sim.features.preview.warnings import Kind
from kube32_sim.features.strict.ignored_fields import WarningRules
from kube32_sim.features.strict.served import get_served_api
from kube32_sim.features.strict.warnings import add_board_warning
from kube32_sim.kubelet.node_types import NodeType
from kube32_sim.kubelet.takeover.nodes import describe_conflicting_amount
from kube32_sim.scheduler.kestrel.algorithm import KestrelAlgorithm
from kube32_sim.storage.objects import StoredObject

HELM_HOOK = "helm.sh/hook"
ARGO_HOOK = "argocd.argoproj.io/hook"
_HELM_RELEASE = "meta.helm.sh/release-name"
_WEIGHT_ANNOTATIONS = ("helm.sh/hook-weight", "argocd.argoproj.io/sync-wave")
# A custom resource with one of these fields probably makes its operator create or scale pods.
_POD_FIELDS = frozenset(
    (
        "containers",
        "image",
        "imageName",
        "instances",
        "nodeSets",
        "podTemplate",
        "replicas",
        "resources",
        "scaleTargetRef",
    )
)


@dataclass(frozen=True, slots=True)
class Release:
    """Manifests by phase. Each hook must finish before the next one starts."""

    before: Sequence[Manifest]
    main: Sequence[Manifest]
    after: Sequence[Manifest]


def is_workload(manifest: Manifest) -> bool:
    return get_kind_key(manifest.api_version, manifest.kind) in ("Pod", *WORKLOAD_KINDS)


def list_workloads(manifests: Iterable[Manifest]) -> list[Workload]:
    return [Workload(item.namespace, f"{item.kind}/{item.name}") for item in manifests if is_workload(item)]


def identify(obj: JsonObject) -> Workload:
    return Workload(obj["metadata"]["namespace"], f"{obj['kind']}/{obj['metadata']['name']}")


def _get_annotation(manifest: Manifest, name: str) -> str:
    annotations = manifest.obj["metadata"].get("annotations")
    return str(annotations.get(name) or "") if isinstance(annotations, dict) else ""


def list_hook_events(manifest: Manifest) -> set[str]:
    """Return the events on which a hook runs, such as `pre-install`. The set is empty for other manifests."""
    text = _get_annotation(manifest, HELM_HOOK) or _get_annotation(manifest, ARGO_HOOK)
    return {event.strip() for event in text.split(",")} - {""}


def _get_hook_sort_key(manifest: Manifest) -> tuple[int, bool, str]:
    weight = 0
    for name in _WEIGHT_ANNOTATIONS:
        with suppress(ValueError):
            weight = int(_get_annotation(manifest, name))
    # Helm installs ServiceAccounts and configuration before workloads.
    return weight, manifest.kind in ("Pod", *WORKLOAD_KINDS), manifest.name


def plan_release(manifests: Sequence[Manifest], *, is_upgrade: bool) -> Release:
    """Sort manifests into phases. Hooks for other events, such as tests and deletions, are left out."""
    operation = "upgrade" if is_upgrade else "install"

    def select_hooks(*events: str) -> list[Manifest]:
        return sorted((item for item in manifests if list_hook_events(item) & {*events}), key=_get_hook_sort_key)

    return Release(
        before=select_hooks(f"pre-{operation}", "PreSync"),
        main=[item for item in manifests if list_hook_events(item) <= {"Sync", "crd-install"}],
        after=select_hooks(f"post-{operation}", "PostSync"),
    )


class Applier:
    """A client that applies manifests in order and, like kubectl, continues after an error.

    Attributes:
        applied: Each accepted manifest, with its object as it was stored.
        rejections: Why the other manifests were not accepted.
        quota_rejections: Number of `rejections` that are due to an exceeded ResourceQuota.
    """

    def __init__(self, cluster: ClusterCopy) -> None:
        self._cluster = cluster
        self._received_warnings: list[str] = []
        # A real server refuses what it lacks, even without `--strict`. Another scheduler implies a simulator.
        is_real = cluster.profile.scheduler == "kube32" and runs_real_release(cluster.state)
        self._has_board_api = cluster.is_strict or is_real
        self._client = cluster.client.with_identity(
            "kubectl-client-side-apply",
            ADMIN,
            strict=self._has_board_api,
            warn=lambda resource_type, name, texts: self._received_warnings.extend(texts),
        )
        self.applied: list[tuple[Manifest, JsonObject]] = []
        self.rejections: list[InputProblem] = []
        self.quota_rejections = 0

    def find_type(self, manifest: Manifest) -> ResourceType | None:
        resource_type = self._cluster.registry.table.get_by_kind(manifest.group, manifest.version, manifest.kind)
        return resource_type if resource_type is not None and resource_type.is_stored else None

    def find_existing(self, manifest: Manifest) -> StoredObject | None:
        resource_type = self.find_type(manifest)
        if resource_type is None or not manifest.obj["metadata"].get("name"):
            return None
        key = get_storage_key(resource_type, manifest.namespace, manifest.name)
        return self._cluster.store.get(resource_type.group_resource, key)

    async def delete_existing(self, manifest: Manifest) -> None:
        """Delete the object that an earlier run of a hook left behind."""
        resource_type = self.find_type(manifest)
        if resource_type is not None and self.find_existing(manifest) is not None:
            with suppress(ApiError):  # Applying the manifest then reports the conflict.
                options = {"propagationPolicy": "Background"}
                await self._client.delete(
                    to_resource(resource_type), manifest.namespace, manifest.name, options=options
                )
            await self._cluster.settle()

    async def apply(self, manifests: Iterable[Manifest], *, in_turn: bool = False) -> None:
        """Apply manifests at once, or with `in_turn`, let the controllers create each workload's pods in between."""
        unprepared: set[str] = set()
        for manifest in manifests:
            # In a real cluster, controllers prepare a new namespace, quota or CRD (for example, by creating the default
            # ServiceAccount) before kubectl's next request arrives. Run them only when this manifest depends on that,
            # because they would also create the pods of earlier manifests before the later manifests are applied.
            if manifest.namespace in unprepared or (CRD_KIND in unprepared and is_custom_group(manifest.group)):
                await self._cluster.catch_up()
                unprepared.clear()
            # Kestrel's rules finish a preemption before they place the next pod. They know no hardware, so a pod that
            # needs some can lose its nomination as in a cluster.
            previous = self.applied[-1][1] if self.applied else {}
            follows_preemptor = get_nested(previous, "status.nominatedNodeName") and not uses_hardware(previous["spec"])
            if (
                manifest.kind == "Pod"
                and follows_preemptor
                and self._cluster.profile.scheduler == KestrelAlgorithm.name
            ):
                self._cluster.warnings.add(Kind.PREEMPTION_OVERLAP, get_namespaced_name(previous))
                await self._cluster.settle()
            for text in manifest.warnings:
                self._cluster.warnings.add(Kind.INVALID_FIELD, manifest.source, problem=text)
            self._received_warnings = []
            try:
                await self._apply(manifest)
            except PreviewError as error:
                self.rejections += error.problems
            except ApiError as error:
                self.rejections += _list_problems(manifest, error)
                self.quota_rejections += error.denied_by == "quota"
            self._report_server_warnings(manifest)
            if in_turn and is_workload(manifest):
                await self._cluster.catch_up()
            scopes = {"Namespace": manifest.name, "ResourceQuota": manifest.namespace, CRD_KIND: CRD_KIND}
            if manifest.kind in scopes:
                unprepared.add(scopes[manifest.kind])
        if unprepared:
            await self._cluster.catch_up()

    def _report_server_warnings(self, manifest: Manifest) -> None:
        cluster = self._cluster
        # A real Kubernetes cluster would not warn about what the simulator lacks, such as an Ingress controller.
        is_real_kubernetes = not cluster.traits.has_firmware and not cluster.state.server_profile
        for text in self._received_warnings:
            if not (is_real_kubernetes and "kube32" in text):
                cluster.warnings.add(Kind.SERVER, f"{manifest.kind}/{manifest.name}", text=text)

    async def _apply(self, manifest: Manifest) -> None:
        resource_type = self.find_type(manifest)
        if resource_type is None and self._has_board_api and is_custom_group(manifest.group):
            message = f"kube32 does not serve the API group {manifest.group}"
            raise PreviewError(InputProblem(manifest.display_name, message))
        api_service = self._cluster.store.get(API_SERVICES, f"{manifest.version}.{manifest.group}")
        if resource_type is None and api_service is not None and get_nested(api_service.get_object(), "spec.service"):
            self._cluster.warnings.add(
                Kind.NOT_CHECKED, f"{manifest.kind}/{manifest.name}", reason="an aggregated API server handles it"
            )
            return
        if is_custom_group(manifest.group):
            self._check_custom_resource(manifest, resource_type)
        if resource_type is None:
            if is_custom_group(manifest.group) and not self._cluster.state.has_listed(CRD_KIND):
                return
            raise PreviewError(InputProblem(manifest.display_name, describe_unknown_kind(manifest)))
        await self._write(manifest, resource_type)

    async def _write(self, manifest: Manifest, resource_type: ResourceType) -> None:
        """Create or patch an object, with the checks and warnings that the server adds to a request over HTTP."""
        cluster = self._cluster
        verb = "create" if self.find_existing(manifest) is None else "patch"
        served = get_served_api(cluster.state.firmware)
        if self._has_board_api and (error := served.check_manifest(verb, resource_type, manifest.obj)):
            raise error
        if deprecation := get_deprecation_warning(resource_type):
            self._received_warnings.append(deprecation)
        obj = self._decode(manifest, resource_type)
        if cluster.traits.has_firmware and resource_type.group_resource in served.persisted:
            # kubectl's copy of the manifest doubles the space that the object takes in a board's store.
            obj["metadata"]["annotations"] = {**get_annotations(obj), LAST_APPLIED: format_last_applied(obj)}
        # The Node is written with its kubelet's status below, so the server cannot give this warning itself.
        if manifest.kind == "Node" and (
            conflict := describe_conflicting_amount(manifest.obj, self._node_types, cluster.state.firmware)
        ):
            self._received_warnings.append(conflict)
        resource = to_resource(resource_type)
        if verb == "create":
            if manifest.kind == "Node":
                obj = assume_ready(complete_node(obj, self._node_types, cluster.state.firmware))
            result = await self._client.create(resource, manifest.namespace, obj)
        else:
            current = await self._client.get(resource, manifest.namespace, manifest.name)
            obj.pop("status", None)
            patch = build_patch(self._find_original(manifest, current), obj, current, resource_type.schema or "")
            kind = "strategic" if resource_type.schema else "merge"
            result = await self._client.patch(resource, manifest.namespace, manifest.name, patch, kind=kind)
        self.applied.append((manifest, result))
        if cluster.traits.has_firmware:
            rules = WarningRules(
                type(cluster.scheduler.algorithm),
                cluster.state.firmware,
                strict=cluster.is_strict,
                cache=cluster.scheduler.cache,
            )
            self._received_warnings = add_board_warning(
                self._received_warnings,
                verb,
                resource_type,
                manifest.obj,
                result,
                blobs=cluster.registry.blobs,
                rules=rules,
            )

    def _decode(self, manifest: Manifest, resource_type: ResourceType) -> JsonObject:
        """Return the object to send. Raise PreviewError or ApiError for the fields that strict validation rejects."""
        obj = strip_server_fields(manifest)
        if resource_type.schema:
            lenient = self._cluster.traits.has_firmware
            decode_strictly(replace(manifest, obj=obj), resource_type, self._cluster.warnings, lenient=lenient)
        else:
            content = {name: value for name, value in obj.items() if name not in ("apiVersion", "kind")}
            unknown = decode_custom_resource(orjson.loads(orjson.dumps(content)), manifest.kind, resource_type)[1]
            if unknown:
                raise PreviewError(
                    InputProblem(manifest.display_name, field_validation.format_unknown_field(unknown[0]))
                )
        if resource_type.namespaced:
            obj["metadata"]["namespace"] = manifest.namespace
        else:
            obj["metadata"].pop("namespace", None)
        if manifest.kind == "Job" and "uid" in manifest.obj["metadata"] and get_nested(obj, "spec.selector"):
            # An exported Job has a generated selector with its old UID, which validation accepts only as a manual one.
            obj["spec"]["manualSelector"] = True
        if manifest.kind == "Namespace" and not self._cluster.state.server_profile:
            return translate_project_selector(obj)
        return without_conversion_webhook(obj) if manifest.kind == CRD_KIND else obj

    def _find_original(self, manifest: Manifest, current: JsonObject) -> JsonObject:
        """Return the previously applied manifest. Its fields are removed unless the new manifest has them."""
        annotations = get_annotations(current)
        with suppress(KeyError, orjson.JSONDecodeError):
            if isinstance(original := orjson.loads(annotations[LAST_APPLIED]), dict):
                return strip_server_fields(replace(manifest, obj={"metadata": {}, **original}))
        # Without kubectl's annotation, the previous manifest is unknown. For an object from Helm, or one that was
        # handwritten or reconstructed from its pods, assume that it set the whole current pod spec or selector.
        is_handwritten = any(
            "uid" not in obj["metadata"] and obj["metadata"]["name"] == manifest.name
            for obj in self._cluster.state.objects.get(manifest.kind, ())
        )
        is_assumed = current["metadata"]["uid"].startswith("assumed-")
        if manifest.kind in WORKLOAD_KINDS and (_HELM_RELEASE in annotations or is_handwritten or is_assumed):
            template = current["spec"]["template"]
            return {"spec": {"template": template if is_assumed else {"spec": template["spec"]}}}
        if manifest.kind == "Service" and (_HELM_RELEASE in annotations or is_handwritten):
            return {"spec": {"selector": get_nested(current, "spec.selector")}}
        return {}

    @cached_property
    def _node_types(self) -> dict[str, NodeType]:
        return index_node_types(self._cluster.state)

    @cached_property
    def _pod_owner_kinds(self) -> set[str]:
        """The kinds that own a pod or a workload in the cluster."""
        state = self._cluster.state
        owned = chain(state.pods, *(state.objects.get(kind, ()) for kind in WORKLOAD_KINDS))
        return {owner.get("kind", "") for obj in owned for owner in obj["metadata"].get("ownerReferences") or ()}

    def _check_custom_resource(self, manifest: Manifest, resource_type: ResourceType | None) -> None:
        name = f"{manifest.kind}/{manifest.name}"
        state = self._cluster.state
        if resource_type is None and not state.has_listed(CRD_KIND):
            self._cluster.warnings.add(
                Kind.NOT_CHECKED, name, reason="its CustomResourceDefinition was not exported or read"
            )
        if _has_any_key(manifest.obj.get("spec"), _POD_FIELDS) or manifest.kind in self._pod_owner_kinds:
            self._cluster.warnings.add(
                Kind.OPERATOR_NOT_RUN, name, caveat="is not simulated, so any pods that it creates are ignored"
            )
        for crd in state.objects.get(CRD_KIND, ()) if resource_type is not None else ():
            is_own = (
                get_nested(crd, "spec.group") == manifest.group and get_nested(crd, "spec.names.kind") == manifest.kind
            )
            if is_own and without_conversion_webhook(crd) is not crd:
                self._cluster.warnings.add(Kind.NOT_CHECKED, name, reason="its conversion webhook was not called")


def _has_any_key(value: Any, keys: frozenset[str]) -> bool:
    if isinstance(value, dict):
        return not keys.isdisjoint(value) or any(_has_any_key(item, keys) for item in value.values())
    return isinstance(value, list) and any(_has_any_key(item, keys) for item in value)


def _list_problems(manifest: Manifest, error: ApiError) -> list[InputProblem]:
    """Return one problem for each invalid field, or else one with the error's message."""
    title = manifest.display_name
    causes = (error.details or {}).get("causes") or ()
    if error.reason == "Invalid" and causes and all(cause.get("field") for cause in causes):
        return list(dict.fromkeys(InputProblem(title, cause["message"], cause["field"]) for cause in causes))
    return [InputProblem(title, error.message)]


def count_requested_pods(manifest: Manifest, nodes: int) -> int:
    """Estimate the number of pods that a manifest needs. The manifest has not been validated."""
    if manifest.kind == "DaemonSet":
        return nodes
    fields = ("spec.replicas", "spec.parallelism") if is_workload(manifest) else ()
    counts = [value for name in fields if isinstance(value := get_nested(manifest.obj, name), int)]
    if isinstance(completions := get_nested(manifest.obj, "spec.completions"), int) and counts:
        counts.append(completions)
    return max(0, min(counts, default=int(is_workload(manifest))))


def check_manifests(manifests: Sequence[Manifest], nodes: int, max_pods: int) -> None:
    """Raise PreviewError if a workload is given twice or the manifests need more than `max_pods` pods."""
    sources: dict[tuple[str, str, str], str] = {}
    for manifest in manifests:
        if is_workload(manifest) and manifest.obj["metadata"].get("name") and not list_hook_events(manifest):
            key = (manifest.kind, manifest.namespace, manifest.name)
            if key in sources:
                message = f"duplicate of the object in {sources[key]}"
                raise PreviewError(InputProblem(manifest.display_name, message))
            sources[key] = manifest.source
    counts = [count_requested_pods(manifest, nodes) for manifest in manifests]
    if sum(counts) > max_pods:
        title = manifests[counts.index(max(counts))].display_name
        message = f"would create {max(counts)} pods ({sum(counts)} in all manifests)"
        raise PreviewError(InputProblem(title, f"{message}, but a preview is limited to {max_pods}"))
