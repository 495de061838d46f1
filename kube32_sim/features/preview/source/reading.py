"""Load the initial state of a preview from a running cluster or a file. A cluster only receives GET requests."""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from functools import cache
from itertools import chain
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple

from kube32_sim.apimachinery.errors import ApiError, is_server_failure
from kube32_sim.apimachinery.group_resources import CRD_KIND
from kube32_sim.apimachinery.meta import get_labels, get_nested
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis import kube32, sim
from kube32_sim.apis.core.node_state import get_node_type_name, reports_free_resources
from kube32_sim.apis.sim.annotations import BOARD_DEFINITION
from kube32_sim.apis.unknown_kinds import is_custom_group, is_meant_as_node
from kube32_sim.client import CLOCKS, NODES, PODS, Resource, UnreachableError
from kube32_sim.client.manifests import Manifest
from kube32_sim.features.preview.results import PreviewError
from kube32_sim.features.preview.source.decoding import RESOURCE_TYPES, decode_existing, describe_unknown_kind
from kube32_sim.features.preview.source.kinds import (
    BETA_KINDS,
    CLUSTER_WIDE_KINDS,
    HINT_KINDS,
    WORKLOAD_KINDS,
    get_kind_key,
)
from kube32_sim.features.preview.source.references import (
    find_pod_spec,
    iter_optional_references,
    iter_references,
    needs_stored_module,
)
from kube32_sim.features.preview.source.server_options import read_options
from kube32_sim.features.preview.source.state import ClusterState
from kube32_sim.features.preview.warnings import Kind, Warnings
from kube32_sim.features.snapshot.foreign_modules import ModuleCollector
from kube32_sim.features.snapshot.reader import read_snapshot
from kube32_sim.options.profiles import choose_profile
from kube32_sim.options.releases import find_server_firmware
from kube32_sim.storage.gc_pause import pause_gc

if TYPE_CHECKING:
    from kube32_sim.client.http import HttpClient
    from kube32_sim.client.kubeconfig import Access

# Kinds that can make a change fail although no manifest refers to them.
_RESTRICTING_KINDS = (
    "ResourceQuota",
    "LimitRange",
    "PodDisruptionBudget",
    "HorizontalPodAutoscaler",
    "ValidatingAdmissionPolicy",
    "ValidatingWebhookConfiguration",
    "MutatingWebhookConfiguration",
)


class ListRequest(NamedTuple):
    """A kind to list in one namespace, or in all if `namespace` is ""."""

    api_version: str
    kind: str
    namespace: str


_BLOB_LIST = ListRequest(sim.API_VERSION, "Blob", "")


def plan_extra_lists(manifests: Sequence[Manifest], policies: Iterable[JsonObject]) -> list[ListRequest]:
    """Return what must be listed in addition to `CLUSTER_WIDE_KINDS`.

    These are the kinds of the manifests, the kinds that their pods refer to and the parameters of admission policies.
    """
    requests = []
    for manifest in manifests:
        requests.append(ListRequest(manifest.api_version, manifest.kind, manifest.namespace))
        requests += _iter_pod_lists(find_pod_spec(manifest.obj), manifest.namespace)
        if needs_stored_module(manifest.obj):
            requests.append(_BLOB_LIST)
    for policy in policies:
        if parameters := policy.get("spec", {}).get("paramKind"):
            requests.append(ListRequest(parameters.get("apiVersion", ""), parameters.get("kind", ""), ""))
    return _complete_lists(requests)


def plan_hint_lists(manifests: Sequence[Manifest]) -> list[tuple[str, str]]:
    """Return the kind key and the namespace of each list of `HINT_KINDS`. Only a Deployment's rollout needs Leases."""
    leases = {("Lease", manifest.namespace) for manifest in manifests if manifest.kind == "Deployment"}
    return [*((kind, "") for kind in HINT_KINDS if kind != "Lease"), *sorted(leases)]


def _plan_replacement_lists(
    pods: Iterable[JsonObject], objects: Mapping[str, Sequence[JsonObject]]
) -> list[ListRequest]:
    """Return what decides whether existing pods can be evicted and replaced.

    These are the custom resources that own pods, whose replicas budgets count, and the ConfigMaps and Secrets, which
    may have been deleted since the running pods read them.
    """
    owners = (owner for pod in pods for owner in pod["metadata"].get("ownerReferences") or ())
    requests = [ListRequest(owner["apiVersion"], owner["kind"], "") for owner in owners if owner.get("controller")]
    for kind in WORKLOAD_KINDS:
        for workload in objects.get(kind, ()):
            requests += _iter_pod_lists(find_pod_spec(workload), "")
    return _complete_lists(requests)


def _iter_pod_lists(spec: JsonObject, namespace: str) -> Iterator[ListRequest]:
    """Yield the lists that show whether the objects that a pod spec refers to exist."""
    for reference in (*iter_references(spec), *iter_optional_references(spec)):
        yield ListRequest(reference.api_version, reference.kind, namespace)
    if spec.get("imagePullSecrets"):
        yield ListRequest("v1", "Secret", namespace)


def _complete_lists(requests: list[ListRequest]) -> list[ListRequest]:
    if any(is_custom_group(request.api_version.rpartition("/")[0]) for request in requests):
        requests.append(ListRequest("apiextensions.k8s.io/v1", CRD_KIND, ""))
    covered = {"Pod", "Node", *CLUSTER_WIDE_KINDS}
    return [item for item in dict.fromkeys(requests) if get_kind_key(item.api_version, item.kind) not in covered]


class StateBuilder:
    """Collector of the lists that a state is made of."""

    def __init__(self) -> None:
        self.objects: dict[str, list[JsonObject]] = defaultdict(list)
        self.listed: set[tuple[str, str]] = set()
        self.warnings = Warnings()

    def add_list(self, request: ListRequest, items: Iterable[JsonObject]) -> None:
        key = get_kind_key(request.api_version, request.kind)
        self.objects[key] += ({**item, "apiVersion": request.api_version, "kind": request.kind} for item in items)
        self.listed.add((key, request.namespace))

    def extract_modules(self, pods: Iterable[JsonObject]) -> ModuleCollector:
        """Replace the inline Wasm modules of the pods and workloads with their digests, as our server would have."""
        modules = ModuleCollector()
        for obj in chain(pods, *(self.objects.get(kind, ()) for kind in (*WORKLOAD_KINDS, "CronJob"))):
            modules.extract(obj)
        return modules

    def add_modules(self, modules: ModuleCollector) -> None:
        for blob in modules.iter_blobs():
            self.objects["Blob"].append(blob)

    def list_policies(self) -> list[JsonObject]:
        return [*self.objects["ValidatingAdmissionPolicy"], *self.objects["MutatingAdmissionPolicy"]]

    def build(self, nodes: Sequence[JsonObject], pods: Sequence[JsonObject]) -> ClusterState:
        for kind in ("PriorityClass", "RuntimeClass"):
            if (kind, "") not in self.listed:
                self.objects[kind] = _infer_classes(kind, pods)
        return ClusterState(nodes, pods, self.warnings, objects=dict(self.objects), listed=self.listed)


def iter_cluster_wide_lists() -> Iterator[tuple[ListRequest, Resource]]:
    for kind, resource in CLUSTER_WIDE_KINDS.items():
        api_version = f"{resource.group}/{resource.version}".removeprefix("/")
        yield ListRequest(api_version, kind, ""), resource


async def read_cluster(
    access: Access,
    manifests: Sequence[Manifest] = (),
    *,
    displaces_pods: bool = False,
    strict: bool = False,
    has_profile: bool = False,
) -> ClusterState:
    """Read what previewing `manifests` needs from an API server. Nodes and pods have the same resourceVersion.

    The requests are sent one at a time, because a board accepts only a few connections.

    `displaces_pods` means that the question takes nodes away, so that any existing pod may have to be replaced.
    `strict` means that the preview is strict even if the server is not.
    `has_profile` means that the user has chosen a profile, so that a simulator's settings may be unreadable.
    """
    from kube32_sim.client.http import HttpClient

    builder = StateBuilder()
    async with HttpClient(access) as client:
        try:
            nodes = await client.list(NODES)
            pods = await client.list(PODS, at=nodes.resource_version)
            versions = await _discover_groups(client)
            for request, resource in iter_cluster_wide_lists():
                # A server also answers 403 for a group that it lacks, as every real cluster lacks the simulator's.
                if not versions or resource.group in ("", *versions):
                    await _list_if_allowed(client, builder, request, resource)
            # The unreadable kinds share one warning, which lists them alphabetically.
            builder.warnings = Warnings(sorted(builder.warnings, key=lambda warning: warning.objects))
            await _read_hints(client, builder, manifests, versions)
            requests = _plan_replacement_lists(pods.items, builder.objects) if displaces_pods else []
            for request in (*requests, *plan_extra_lists(manifests, builder.list_policies())):
                await _discover_and_list(client, builder, request)
            clock = await _read_clock(client, versions, has_profile=has_profile)
            options = read_options(clock)
            is_real_kube32 = kube32.GROUP in versions and sim.GROUP not in versions
            release = await _read_release(client) if is_real_kube32 else None
            has_unknown_release = is_real_kube32 and find_server_firmware(release or "") is None
            serves_stateful_sets = has_unknown_release and await _discover_stateful_sets(client)
            # Strict kubelets check each pod's WebAssembly module, which is stored in a Blob.
            loads_modules = strict or options.get("strict")
            if loads_modules:
                await _discover_and_list(client, builder, _BLOB_LIST)
            if sim.GROUP not in versions and any(map(reports_free_resources, nodes.items)):
                modules = builder.extract_modules(pods.items)
                if loads_modules:
                    await modules.download(client)
                builder.add_modules(modules)
        except ApiError as error:
            raise PreviewError(f"cannot read the cluster at {access.server}: {error.message}") from error
        except UnreachableError as error:
            raise PreviewError(f"cannot reach the cluster: {error}; to preview without one, pass --nodes") from error
    builder.listed.add(("Pod", ""))
    settings = get_labels(clock)
    system = settings.get(sim.PROFILE_LABEL)
    state = builder.build(nodes.items, pods.items)
    return replace(
        state if system else _apply_defaults(state),
        is_live=True,
        server_profile=choose_profile(system, settings.get(sim.SCHEDULER_LABEL)) if system else None,
        server_options=options,
        server_release=release,
        serves_stateful_sets=serves_stateful_sets,
    )


def _apply_defaults(state: ClusterState) -> ClusterState:
    """Return the state of another server as ours would store it, so that an unchanged manifest changes nothing.

    Raises:
        PreviewError: A Node cannot be decoded. kube32 stores almost anything, so any other object is only left out.
    """
    warnings = Warnings(state.warnings)

    def decode_all(kind: str, objects: Iterable[JsonObject]) -> Iterator[JsonObject]:
        resource_type = RESOURCE_TYPES[kind]
        type_meta = {"apiVersion": resource_type.api_version, "kind": resource_type.kind}
        for obj in objects:
            manifest = Manifest(obj | type_meta, "the cluster", obj["metadata"].get("namespace") or "default")
            try:
                yield decode_existing(manifest, resource_type) | type_meta
            except PreviewError as error:
                if kind == "Node":
                    raise
                _warn_about_ignored(warnings, manifest, error)

    with pause_gc():
        decoded = {
            kind: list(decode_all(kind, items)) for kind, items in state.objects.items() if kind in RESOURCE_TYPES
        }
        nodes = list(decode_all("Node", state.nodes))
        pods = list(decode_all("Pod", state.pods))
    return replace(state, nodes=nodes, pods=pods, objects={**state.objects, **decoded}, warnings=warnings)


def _warn_about_ignored(warnings: Warnings, manifest: Manifest, error: PreviewError) -> None:
    problem = "; ".join(str(error).splitlines())
    warnings.add(Kind.INVALID_OBJECT, manifest.display_name, problem=problem, consequence="the object is ignored")


def _raise_unless_refused(error: ApiError, subject: str) -> None:
    """Give up if a read failed for a passing reason, because an answer without those objects could be wrong."""
    if error.code == 401 or is_server_failure(error.code):
        raise ApiError(error.code, error.reason, f"{subject}: {error.message}") from error


async def _discover_groups(client: HttpClient) -> dict[str, list[str]]:
    """Return the versions of each named API group, or `{}` if the server refuses to tell."""
    try:
        groups = (await client.request("GET", "/apis")).get("groups") or ()
    except ApiError as error:
        _raise_unless_refused(error, "the API groups")
        return {}
    return {group["name"]: [item["version"] for item in group["versions"]] for group in groups}


async def _read_release(client: HttpClient) -> str | None:
    """Return the release that a kube32 server reports, or None if it reports none or refuses to tell."""
    try:
        release = (await client.request("GET", "/version")).get("kube32Version")
    except ApiError as error:
        _raise_unless_refused(error, "the version")
        return None
    return release if isinstance(release, str) else None


async def _discover_stateful_sets(client: HttpClient) -> bool:
    try:
        discovery = await client.request("GET", "/apis/apps/v1")
    except ApiError as error:
        _raise_unless_refused(error, "the resources of apps/v1")
        return False
    return any(entry["name"] == "statefulsets" for entry in discovery.get("resources") or ())


async def _read_clock(client: HttpClient, versions: Mapping[str, Sequence[str]], *, has_profile: bool) -> JsonObject:
    """Return a simulator's Clock, or an empty object if the server has none or the user may not read it.

    A simulator's settings decide the answer. So this raises PreviewError if they are forbidden and the user has not
    chosen a profile instead, and ApiError if they cannot be read for another reason.
    """
    try:
        return await client.get(CLOCKS, "", "cluster")
    except ApiError as error:
        if error.code == 403 and sim.GROUP in versions and not has_profile:
            raise PreviewError(
                f"cannot read the simulator's settings: {error.message}; pass the --profile that the simulator has, "
                "and its --firmware and --strict if it has them"
            ) from error
        may_be_simulator = not versions or sim.GROUP in versions
        if may_be_simulator and error.code not in (403, 404):
            raise
        return {"metadata": {}}


async def _read_hints(
    client: HttpClient, builder: StateBuilder, manifests: Sequence[Manifest], versions: Mapping[str, Sequence[str]]
) -> None:
    for kind, namespace in plan_hint_lists(manifests):
        group, plural = HINT_KINDS[kind]
        for version in versions.get(group, ()) if is_custom_group(group) else ("v1",):
            try:
                items = (await client.list(Resource(group, version, plural), namespace)).items
                builder.add_list(ListRequest(f"{group}/{version}", kind.partition(".")[0], namespace), items)
            except ApiError as error:
                if error.code == 404:  # The kinds of the Gateway API do not all have the same versions.
                    continue
                builder.warnings.add(Kind.NOT_CHECKED, plural, reason="they cannot be read")
            break


async def _list_if_allowed(client: HttpClient, builder: StateBuilder, request: ListRequest, resource: Resource) -> None:
    try:
        builder.add_list(request, (await client.list(resource, request.namespace)).items)
    except ApiError as error:
        _raise_unless_refused(error, resource.plural)
        if error.code != 404:
            builder.warnings.add(Kind.KIND_UNREADABLE, resource.plural, error=error.message)
        elif request.kind in BETA_KINDS and resource.version == "v1":
            await _list_if_allowed(client, builder, request, Resource(resource.group, "v1beta1", resource.plural))


async def _discover_and_list(client: HttpClient, builder: StateBuilder, request: ListRequest) -> None:
    group, _, version = request.api_version.rpartition("/")
    if not all(part.replace(".", "").replace("-", "").isalnum() for part in request.api_version.split("/")):
        # An apiVersion with other characters is not safe in a URL path. Applying the manifest reports it as invalid.
        return
    try:
        discovery = await client.request("GET", f"/apis/{group}/{version}" if group else f"/api/{version}")
    except ApiError as error:
        _raise_unless_refused(error, f"the resources of {request.api_version}")
        if error.code != 404:
            builder.warnings.add(Kind.KIND_UNREADABLE, f"the resources of {request.api_version}", error=error.message)
        return
    for entry in discovery.get("resources") or ():
        if entry["kind"] == request.kind and "/" not in entry["name"] and "list" in entry.get("verbs", ()):
            scoped = request if entry.get("namespaced") else request._replace(namespace="")
            kind = get_kind_key(request.api_version, request.kind)
            if builder.listed.isdisjoint({(kind, ""), (kind, scoped.namespace)}):
                await _list_if_allowed(client, builder, scoped, Resource(group, version, entry["name"]))


def read_file(path: str) -> ClusterState:
    """Read the state from the output of `snapshot save` or `kubectl get`, or from handwritten objects.

    Raises CommandError with one line per problem. Unknown fields, and invalid objects other than Nodes, produce
    warnings.
    """
    collector = _FileCollector()
    with pause_gc():
        contents = read_snapshot([path])
        for manifest in contents.parse_manifests():
            collector.add(manifest)
    if collector.problems:
        raise PreviewError(*collector.problems)
    nodes = collector.objects.pop("Node", [])
    if not nodes:
        raise PreviewError(f"{path}: the file contains no Node objects")
    for message in contents.warnings:
        collector.warnings.add(Kind.INVALID_FIELD, path, problem=message.removeprefix(f"{path}, "))
    for message in contents.left_out:
        collector.warnings.add(Kind.SNAPSHOT_INCOMPLETE, message)
    is_complete = bool(contents.header.get("complete"))
    # A Node with a UID shows that the file was exported from a cluster, so warn about the kinds that the export may
    # have left out. A handwritten file is taken to describe the whole cluster.
    if not is_complete and "uid" in nodes[0]["metadata"]:
        absent = [kind for kind in ("Pod", *_RESTRICTING_KINDS) if (kind, "") not in collector.listed]
        collector.warnings.add(Kind.KIND_NOT_EXPORTED, absent, path=path)
    pods = collector.objects.pop("Pod", [])
    collector.add_modules(collector.extract_modules(pods))
    system = contents.header.get("profile")
    return replace(
        collector.build(nodes, pods),
        is_complete=is_complete,
        server_profile=choose_profile(str(system), contents.header.get("scheduler")) if system else None,
        server_options=read_options({"metadata": contents.metadata}),
    )


def _infer_classes(kind: str, pods: Iterable[JsonObject]) -> list[JsonObject]:
    """Reconstruct the PriorityClasses or RuntimeClasses that admission resolved for existing pods."""
    classes = {}
    for pod in pods:
        spec = pod.get("spec") or {}
        if kind == "PriorityClass" and spec.get("priorityClassName") and "priority" in spec:
            policy = spec.get("preemptionPolicy", "PreemptLowerPriority")
            classes[spec["priorityClassName"]] = {"value": spec["priority"], "preemptionPolicy": policy}
        elif kind == "RuntimeClass" and spec.get("runtimeClassName") and spec.get("overhead"):
            classes[spec["runtimeClassName"]] = {"handler": "unknown", "overhead": {"podFixed": spec["overhead"]}}
    type_meta = {"apiVersion": RESOURCE_TYPES[kind].api_version, "kind": kind}
    return [{**type_meta, "metadata": {"name": name}, **fields} for name, fields in classes.items()]


def assume_pod_limits(state: ClusterState) -> ClusterState:
    """Return the state with a limit of 110 pods on nodes whose `allocatable` omits `pods`, except boards.

    Handwritten Nodes often omit the limit, which kube-scheduler would treat as 0. A warning lists the affected nodes.
    """
    nodes = list(state.nodes)
    warnings = Warnings(state.warnings)
    for index, node in enumerate(nodes):
        allocatable = get_nested(node, "status.allocatable")
        if allocatable and "pods" not in allocatable and not reports_free_resources(node):
            nodes[index] = {**node, "status": {**node["status"], "allocatable": {**allocatable, "pods": "110"}}}
            warnings.add(
                Kind.NODE_FIELD_MISSING, node["metadata"]["name"], field="status.allocatable.pods", default="110 pods"
            )
    return replace(state, nodes=nodes, warnings=warnings)


def add_board_types(state: ClusterState, board_file: Path) -> ClusterState:
    """Add a file's board types to the state, and apply them to the nodes that are labeled with their names."""
    from kube32_sim.kubelet.node_types import load_node_types

    defined = {name: board for name, board in load_node_types(board_file).items() if board.definition}

    def annotate(node: JsonObject) -> JsonObject:
        board = defined.get(get_node_type_name(node))
        if board is None:
            return node
        annotations = {**(node["metadata"].get("annotations") or {}), BOARD_DEFINITION: board.definition}
        return {**node, "metadata": {**node["metadata"], "annotations": annotations}}

    return replace(state, nodes=[*map(annotate, state.nodes)], board_types=[*defined.values()])


def _has_misspelled_kind(manifest: Manifest) -> bool:
    """Return whether an object has an unknown kind. One with a UID comes from a server that knew it, except a Node."""
    if is_custom_group(manifest.group) or manifest.kind in _list_builtin_kinds():
        return False
    return "uid" not in manifest.obj["metadata"] or is_meant_as_node(manifest.group, manifest.kind, manifest.obj)


@cache
def _list_builtin_kinds() -> frozenset[str]:
    from kube32_sim.apis.builtin import build_builtin_table

    return frozenset(resource_type.kind for resource_type in build_builtin_table())


class _FileCollector(StateBuilder):
    """The objects of a state file. Those that affect scheduling are decoded and defaulted."""

    def __init__(self) -> None:
        super().__init__()
        self.problems: list[str] = []
        self._seen: dict[tuple[str, str, str], Manifest] = {}

    def add(self, manifest: Manifest) -> None:
        try:
            self._add(manifest)
        except PreviewError as error:
            if is_meant_as_node(manifest.group, manifest.kind, manifest.obj):
                self.problems.append(str(error))
            else:
                _warn_about_ignored(self.warnings, manifest, error)

    def _add(self, manifest: Manifest) -> None:
        kind = get_kind_key(manifest.api_version, manifest.kind)
        # The copy's kubelets create their own Leases. The exported ones would make every node look unreachable.
        if kind == "Event" or (kind == "Lease" and manifest.namespace == "kube-node-lease"):
            return
        obj = {**manifest.obj, "apiVersion": f"{manifest.group}/v1"} if kind in BETA_KINDS else manifest.obj
        if resource_type := RESOURCE_TYPES.get(kind):
            if manifest.api_version != resource_type.api_version:
                raise PreviewError(f"{manifest.display_name}: {describe_unknown_kind(manifest)}")
            obj = decode_existing(manifest, resource_type, self.warnings)
            obj |= {"apiVersion": manifest.api_version, "kind": manifest.kind}
        elif _has_misspelled_kind(manifest):
            raise PreviewError(f"{manifest.display_name}: {describe_unknown_kind(manifest)}")
        first = self._seen.setdefault((kind, obj["metadata"].get("namespace", ""), manifest.name), manifest)
        if first is not manifest:
            uid = obj["metadata"].get("uid")
            if uid and uid == first.obj["metadata"].get("uid"):
                return  # Overlapping queries, such as `kubectl get all,pods`, repeat objects.
            raise PreviewError(f"{manifest.display_name}: duplicate of the object in {first.source}")
        self.objects[kind].append(obj)
        self.listed.add((kind, ""))
