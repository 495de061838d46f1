"""Write a cluster's objects directly into the store of its copy, and stand in for those that could not be read."""

from collections import defaultdict
from collections.abc import AsyncIterator, Iterable, Iterator, Sequence
from contextlib import suppress

import orjson

from kube32_sim.apimachinery import quantity
from kube32_sim.apimachinery.clock.timestamps import format_rfc3339, parse_optional_time
from kube32_sim.apimachinery.clock.virtual import EPOCH
from kube32_sim.apimachinery.errors import ApiError, FieldError
from kube32_sim.apimachinery.group_resources import CRD_KIND, SECRETS
from kube32_sim.apimachinery.meta import (
    find_condition,
    get_annotations,
    get_conditions,
    get_controller_of,
    get_name,
    get_namespace_and_name,
    get_nested,
    get_revision,
    get_storage_key,
    list_or_empty,
)
from kube32_sim.apimachinery.resources import ResourceType
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.tasks import yield_to_loop
from kube32_sim.apis import conversion
from kube32_sim.apis.core.node_state import reports_free_resources
from kube32_sim.apis.core.pod.state import is_active, is_finished, is_terminating, list_container_statuses
from kube32_sim.apis.core.quota_usage import find_group_resource
from kube32_sim.apis.kube32 import EVENT_TOPICS, WASM_SHA256
from kube32_sim.apis.sim.annotations import FAULT, NO_FAULT, parse_fault
from kube32_sim.apis.sim.unknown_data import UNKNOWN_KEYS, UNKNOWN_VALUE
from kube32_sim.client.manifests import Manifest
from kube32_sim.features.preview.cluster_copy.admission import translate_project_selector
from kube32_sim.features.preview.cluster_copy.control_plane import ControlPlane
from kube32_sim.features.preview.cluster_copy.gaps import (
    STUCK_AFTER,
    LoadedState,
    inspect_owners,
    inspect_pods,
    pause_named_controllers,
)
from kube32_sim.features.preview.cluster_copy.injection import UNKNOWN_WEBHOOK_CONFIGURATION
from kube32_sim.features.preview.cluster_copy.owners import Objects, WorkloadId, adopt_pods, find_samples
from kube32_sim.features.preview.cluster_copy.pod_roles import is_waiting_for_room
from kube32_sim.features.preview.cluster_copy.real_modules import judges_real_modules
from kube32_sim.features.preview.cluster_copy.secret_values import without_values
from kube32_sim.features.preview.results import PreviewError
from kube32_sim.features.preview.source.decoding import NODE, POD, RESOURCE_TYPES, decode_existing
from kube32_sim.features.preview.source.kinds import CLUSTER_SCOPED_KINDS, WORKLOAD_KINDS, get_kind_key
from kube32_sim.features.preview.source.references import (
    Reference,
    find_pod_spec,
    iter_optional_references,
    iter_references,
    needs_stored_module,
)
from kube32_sim.features.preview.source.state import ClusterState
from kube32_sim.features.preview.warnings import Kind
from kube32_sim.features.snapshot.foreign_workloads import adopt_driver_pod, with_job_selector
from kube32_sim.features.snapshot.invariants import check_invariants
from kube32_sim.options import Traits
from kube32_sim.scheduler.cache import SchedulerCache
from kube32_sim.scheduler.kestrel.translation.objects import get_binding_sort_key
from kube32_sim.storage.objects import StoredObject

# The loader yields to the event loop after this many objects, because a server may be answering requests on it.
YIELD_EVERY = 256
# The copy's kubelets take over a container that waits for one of these reasons, because it is just starting or lacks a
# ConfigMap or Secret that a manifest may provide. For any other reason, the pod keeps its status.
_SIMULATED_WAITS = ("ContainerCreating", "PodInitializing", "CreateContainerConfigError")
# A Device is among these because its controller must see that it is in use before the last subscriber stops. Otherwise,
# the driver would stop at once instead of after `idleSeconds`.
_ALWAYS_ACTIVE_KINDS = ("Device", "Namespace", "PodDisruptionBudget")
_DISTANT_FUTURE = "2999-01-01T00:00:00.000000Z"
# An object of these kinds is assumed to exist if its kind was not read. The value ends the warning that says so.
_ASSUMED_KINDS = {
    "Namespace": "to exist",
    "ServiceAccount": "to exist",
    "ConfigMap": "to exist",
    "Secret": "to exist",
    "RuntimeClass": "to have no overhead or scheduling constraints",
}


def find_start_time(state: ClusterState) -> float:
    """Return a Unix time just after the state was read. It depends only on the state, so previews are reproducible."""
    times = [pod["metadata"].get("creationTimestamp") or "" for pod in state.pods]
    times += [condition.get("lastHeartbeatTime") or "" for node in state.nodes for condition in get_conditions(node)]
    # A board's conditions may have no heartbeat times, so look at what else has happened lately.
    times += [find_condition(node, "Ready").get("lastTransitionTime") or "" for node in state.nodes]
    times += [get_nested(pod, "status.startTime") or "" for pod in state.pods]
    return (parse_optional_time(max(times, default="")) or EPOCH) + 60.0


def without_conversion_webhook(crd: JsonObject) -> JsonObject:
    if get_nested(crd, "spec.conversion.strategy") != "Webhook":
        return crd
    return {**crd, "spec": {**crd["spec"], "conversion": {"strategy": "None"}}}


def remove_deadline(job: JsonObject) -> bool:
    """Let a Job keep running however much time a simulation takes, and return whether it had a deadline."""
    has_deadline = "activeDeadlineSeconds" in job["spec"]
    job["spec"] = {name: value for name, value in job["spec"].items() if name != "activeDeadlineSeconds"}
    return has_deadline


def is_indexed_pod(pod: JsonObject) -> bool:
    """Return whether a controller may index a pod: to adopt it, or to know who uses a volume or device."""
    spec = pod["spec"]
    has_claims = any("persistentVolumeClaim" in item or "ephemeral" in item for item in spec.get("volumes") or ())
    uses_devices = "resourceClaims" in spec or EVENT_TOPICS in get_annotations(pod)
    return has_claims or uses_devices or get_controller_of(pod) is None


def assume_ready(node: JsonObject) -> JsonObject:
    """Return a handwritten Node with a Ready condition, unless it has one."""
    conditions = get_conditions(node)
    if any(condition.get("type") == "Ready" for condition in conditions):
        return node
    status = {**(node.get("status") or {}), "conditions": [*conditions, {"type": "Ready", "status": "True"}]}
    return {**node, "status": status}


def _without_harmless_fault(node: JsonObject) -> JsonObject:
    """Return a Node without its fault if that does not change where pods end up. A preview updates no firmware."""
    annotations = dict(get_annotations(node))
    if (parse_fault(annotations.pop(FAULT, "")) or NO_FAULT).kind not in ("slow", "bad-firmware"):
        return node
    return {**node, "metadata": {**node["metadata"], "annotations": annotations}}


class StateLoader:
    """Loader of one state. It bypasses admission, because the objects already exist, and does not modify them.

    With `assumes_ready`, a Node without a Ready condition counts as Ready.
    """

    def __init__(
        self, control_plane: ControlPlane, state: ClusterState, *, traits: Traits, assumes_ready: bool
    ) -> None:
        self._control_plane = control_plane
        self._registry = control_plane.registry
        self._state = state
        self._traits = traits
        self._assumes_ready = assumes_ready
        self._long_ago = format_rfc3339(control_plane.registry.clock.now() - 86400)
        self._objects: Objects = defaultdict(dict)
        self._uids: set[str] = set()
        self._result = LoadedState()
        self._declared: dict[tuple[str, str, str], Manifest] = {}  # by kind, namespace and name

    async def load(self, manifests: Sequence[Manifest], cache: SchedulerCache) -> LoadedState:
        """Load the state into the store and the scheduler's cache, ready for applying `manifests`."""
        self._declared = {
            (item.kind, *_get_key(item.namespace, Reference(item.kind, item.name))): item for item in manifests
        }
        for crd in self._state.objects.get(CRD_KIND, ()):
            self._collect(without_conversion_webhook(crd))
        await self._store_kinds([CRD_KIND])
        await self._control_plane.serve_custom_types()
        for kind, objects in self._state.objects.items():
            for obj in objects if kind != CRD_KIND else ():
                self._collect(obj)
        for node in self._state.nodes:
            self._add("Node", self._complete_node(node))
        async for pod in _iter_cooperatively(self._state.pods):
            self._add("Pod", self._complete_pod(pod))
        planned = dict(_iter_planned_workloads(manifests))
        self._sample_injections()
        # `adopt_pods` stores a planned workload without validation, so leave out those that would crash a controller.
        # Applying them reports the error.
        safe = {
            key: obj for key, obj in planned.items() if not self._check_invariants(obj, RESOURCE_TYPES[obj["kind"]])
        }
        adopt_pods(self._objects, safe, self._result.warnings, replica_sets=self._traits.has_upstream_workloads)
        inspect_owners(self._objects, manifests, self._result)
        inspect_pods(self._objects, self._registry.clock.now(), self._result)
        pause_named_controllers(self._objects, manifests, self._result)
        self._assume_references(manifests)
        self._warn_about_secret_policies(manifests)
        for job in self._objects["Job"].values():
            remove_deadline(job)
        for device in self._objects["Device"].values():
            self._hold_driver(device)
        for quota in self._objects["ResourceQuota"].values():
            self._subtract_unseen_usage(quota)

        await self._store_kinds([kind for kind in self._objects if kind not in (CRD_KIND, "Node", "Pod")])
        await self._store_nodes_and_pods(cache)
        # Let the controllers reconcile the workloads that the manifests will update. A StatefulSet or DaemonSet must
        # have a ControllerRevision for its current template before the update replaces that template.
        for kind, namespace, name in planned:
            self._result.active[RESOURCE_TYPES[kind].group_resource][f"{namespace}/{name}"] = None
        await self._control_plane.bootstrap()
        return self._result

    def _find_type(self, obj: JsonObject) -> ResourceType | None:
        group, _, version = obj["apiVersion"].rpartition("/")
        resource_type = self._registry.table.get_by_kind(group, version, obj["kind"])
        return resource_type if resource_type is not None and resource_type.is_stored else None

    def _collect(self, obj: JsonObject) -> None:
        resource_type = self._find_type(obj)
        if resource_type is None or not obj["metadata"].get("name"):
            return
        kind = get_kind_key(obj["apiVersion"], obj["kind"])
        type_meta = {"apiVersion": obj["apiVersion"], "kind": obj["kind"]}
        namespace = obj["metadata"].get("namespace") or "default"
        # The kinds in `RESOURCE_TYPES` were decoded when they were read. The others need the copy's resource table.
        if kind not in RESOURCE_TYPES and resource_type.schema:
            try:
                obj = decode_existing(Manifest(obj, "the cluster", namespace), resource_type)
            except PreviewError as error:
                self._warn_about_ignored(obj, "; ".join(str(error).splitlines()))
                return
        if resource_type.namespaced:
            obj = {**obj, "metadata": {**obj["metadata"], "namespace": namespace}}
        if resource_type.group_resource == SECRETS:
            obj = without_values(obj, self._declared.get((kind, namespace, get_name(obj))), resource_type)
        if kind in ("PersistentVolume", "PersistentVolumeClaim") and not get_nested(obj, "spec.volumeMode"):
            # Set the default `volumeMode` now. Otherwise, a controller's first update of the object would add it, and
            # would be rejected because the field is immutable.
            obj = {**obj, "spec": {**(obj.get("spec") or {}), "volumeMode": "Filesystem"}}
        if kind == "PersistentVolume" and get_nested(obj, "status.phase") == "Bound":
            # These fields serve to choose a volume for a claim, so a handwritten one that is bound can do without them.
            self._add(kind, {**obj, **type_meta, "spec": {"accessModes": [], "capacity": {}, **obj["spec"]}})
            return
        if kind == "Namespace" and not self._state.server_profile:
            obj = translate_project_selector(obj)
        if kind == "Job":
            obj = with_job_selector(obj)
        obj = conversion.to_storage_version(resource_type, obj)
        if errors := self._check_invariants(obj, resource_type):
            self._warn_about_ignored(obj, f"{kind}/{get_name(obj)}: {errors[0]}")
        else:
            self._add(kind, {**obj, **type_meta})

    def _check_invariants(self, obj: JsonObject, resource_type: ResourceType) -> list[FieldError]:
        return check_invariants(obj, resource_type, self._registry.lookup, traits=self._traits)

    def _warn_about_ignored(self, obj: JsonObject, problem: str) -> None:
        self._result.warnings.add(
            Kind.INVALID_OBJECT, get_name(obj), problem=problem, consequence="the object is ignored"
        )

    def _add(self, kind: str, obj: JsonObject) -> None:
        """Add a copy of an object that has its own metadata, with the fields that every stored object has."""
        metadata = dict(obj["metadata"])
        # Only its managedFields show that a StatefulSet has created a claim, if an older version saved the file.
        if kind != "PersistentVolumeClaim":
            metadata.pop("managedFields", None)
        if not metadata.get("uid") or metadata["uid"] in self._uids:
            metadata["uid"] = self._registry.ids.generate_uid()
        self._uids.add(metadata["uid"])
        metadata.setdefault("creationTimestamp", self._long_ago)
        if kind in WORKLOAD_KINDS:
            metadata.setdefault("generation", 1)
        references = metadata.get("ownerReferences")
        if references and not all("uid" in item and "name" in item for item in references):
            defaults = {"apiVersion": "apps/v1", "kind": "", "name": "unknown", "uid": "unknown"}
            metadata["ownerReferences"] = [{**defaults, **item} for item in references]
        self._objects[kind][get_namespace_and_name(obj)] = {**obj, "metadata": metadata}

    def _complete_node(self, node: JsonObject) -> JsonObject:
        status = node.get("status") or {}
        # A handwritten node may have only `allocatable`. Copy it to `capacity` now, because a board's kubelet lowers
        # `allocatable` as pods start, and the original size would be lost.
        node = {
            "spec": {},
            **node,
            "status": {**status, "capacity": status.get("capacity") or status.get("allocatable", {})},
        }
        if self._assumes_ready:
            node = assume_ready(node)
        node = _without_harmless_fault(node)
        is_ready = any((item.get("type"), item.get("status")) == ("Ready", "True") for item in get_conditions(node))
        if not is_ready or FAULT in (node["metadata"].get("annotations") or ()):
            self._result.down_nodes.add(get_name(node))
        if node["spec"].get("unschedulable"):
            self._result.cordoned_nodes.add(get_name(node))
        taints = [taint.get("key", "") for taint in node["spec"].get("taints") or ()]
        # Protect the health taints that a node already has from the taint controller. A handwritten node that is not
        # Ready may lack its taint, and is left unprotected so that the controller adds it.
        is_tainted = any(key.startswith("node.kubernetes.io/") for key in taints)
        if (is_tainted and not is_ready) or any(key.endswith(("-pressure", "/network-unavailable")) for key in taints):
            self._result.unhealthy_nodes.add(get_name(node))
        return node

    def _complete_pod(self, pod: JsonObject) -> JsonObject:
        """Return a pod with the fields that a handwritten one may lack. A bound pod is assumed to be ready."""
        spec = pod.get("spec") or {}
        status = pod.get("status") or {}
        if not spec.get("containers"):
            spec = {**spec, "containers": [{"name": "main", "image": "unknown"}]}
        if "priority" not in spec and (name := spec.get("priorityClassName")):
            spec = {**spec, "priority": self._objects["PriorityClass"].get(("", name), {}).get("value", 0)}
        if "phase" not in status:
            # A board subtracts only running pods from the free resources that it reports. Treat a handwritten pod on a
            # board as Pending, so that the scheduler subtracts its requests itself.
            node = self._objects["Node"].get(("", spec.get("nodeName", "")))
            status = {**status, "phase": "Running" if node and not reports_free_resources(node) else "Pending"}
        if status["phase"] == "Running" and "conditions" not in status:
            status = {
                **status,
                "conditions": [{"type": "Ready", "status": "True", "lastTransitionTime": self._long_ago}],
            }
        return {**pod, "spec": spec, "status": status}

    def _hold_driver(self, device: JsonObject) -> None:
        """Keep time alone from stopping or retrying a Device's driver, which would be blamed on the change."""
        namespace, name = get_namespace_and_name(device)
        device["status"] = dict(device.get("status") or {})
        driver = self._objects["Pod"].get((namespace, f"{name}-driver"))
        if driver is None or is_terminating(driver):
            return
        if not self._state.server_profile:
            adopt_driver_pod(driver, device)
        # Clients may keep reading the Device through the API, and the copy does not get their requests.
        device["status"]["lastUsedAt"] = _DISTANT_FUTURE
        if is_finished(driver) and ("Device", namespace, name) not in self._declared:
            self._result.paused_workloads.add(("device", namespace, name))

    def _sample_injections(self) -> None:
        kind = UNKNOWN_WEBHOOK_CONFIGURATION["kind"]
        is_listed = self._state.has_listed(kind)
        if self._traits.has_firmware or (is_listed and not self._objects[kind]):
            return
        self._result.samples = find_samples(self._objects)
        if self._result.samples and not is_listed:
            self._collect(UNKNOWN_WEBHOOK_CONFIGURATION)

    def _subtract_unseen_usage(self, quota: JsonObject) -> None:
        """Lower a quota by the reported usage of kinds that were not read, which its controller would count as 0."""
        namespace = quota["metadata"]["namespace"]
        hard = dict(get_nested(quota, "spec.hard") or {})
        for name, used in (get_nested(quota, "status.used") or {}).items():
            group_resource = find_group_resource(name)
            if name not in hard or group_resource is None or not self._registry.table.serves(group_resource):
                continue
            counted = self._registry.table.get_by_group_resource(group_resource)
            is_listed = self._state.has_listed(get_kind_key(counted.api_version, counted.kind), namespace)
            if not is_listed and not (counted.kind == "Pod" and self._state.pods):
                # The controller does count the placeholders, and the reported usage already includes their originals.
                placeholders = sum(key[:2] == (counted.kind, namespace) for key in self._result.assumed_objects)
                unseen = quantity.subtract(quantity.parse(used), quantity.parse(str(placeholders)))
                hard[name] = quantity.subtract(quantity.parse(hard[name]), unseen).text
        if hard:
            quota["spec"] = {**quota["spec"], "hard": hard}

    def _assume_references(self, manifests: Sequence[Manifest]) -> None:
        """Add placeholders for what workloads need, if the state cannot tell whether it exists."""
        for namespace in dict.fromkeys(key[0] for objects in self._objects.values() for key in objects if key[0]):
            if ("", namespace) not in self._objects["Namespace"]:
                self._assume("", Reference("Namespace", namespace))
        for manifest in manifests:
            spec = find_pod_spec(manifest.obj)
            references = list(iter_references(spec))
            resource_type = self._find_type(manifest.obj)
            if manifest.namespace != "default" and (resource_type is None or resource_type.namespaced):
                references.append(Reference("Namespace", manifest.namespace))
            if spec.get("volumes") or get_nested(manifest.obj, "spec.volumeClaimTemplates") or _is_claim(manifest):
                self._warn_about_storage_classes(manifest, manifests)
            if self._state.is_strict and self._may_lack_module(manifest):
                self._result.warnings.add(
                    Kind.NOT_FOUND, f"the Wasm module of {manifest.kind}/{manifest.name}", assumption="not to exist"
                )
            for reference in references:
                if not self._is_declared(manifest.namespace, reference) and self._is_unknown(
                    manifest.namespace, reference
                ):
                    assumption = _ASSUMED_KINDS.get(reference.kind, "not to exist")
                    self._result.warnings.add(
                        Kind.NOT_FOUND, f'{reference.kind} "{reference.name}"', assumption=assumption
                    )
                    self._assume(manifest.namespace, reference)
        # Existing pods are running, so what they refer to must exist. Assume those objects without a warning, for the
        # workloads and for the pods whose replacements are built from the running pod itself.
        existing = [workload for kind in WORKLOAD_KINDS for workload in self._objects[kind].values()]
        existing += (self._objects["Pod"][key.partition("/")[::2]] for key in sorted(self._result.unmanaged_pods))
        existing += (sample.pod for sample in self._result.samples.values())
        for obj in existing:
            namespace = obj["metadata"]["namespace"]
            spec = get_nested(obj, "spec.template.spec") or obj["spec"]
            for reference in iter_references(spec):
                if self._is_unknown(namespace, reference):
                    self._assume(namespace, reference)
            self._assume_optional_sources(namespace, spec)
        for manifest in manifests:
            self._assume_optional_sources(manifest.namespace, find_pod_spec(manifest.obj))

    def _may_lack_module(self, manifest: Manifest) -> bool:
        if self._state.has_listed("Blob") or not needs_stored_module(manifest.obj):
            return False
        # A module on a real board's card is assumed to exist, with a warning of its own.
        return WASM_SHA256 in str(manifest.obj) or not judges_real_modules(self._state)

    def _assume_optional_sources(self, namespace: str, spec: JsonObject) -> None:
        """Keep scripts from taking an optional ConfigMap or Secret that was not read for one that is absent."""
        for reference in iter_optional_references(spec):
            if not self._is_declared(namespace, reference) and self._is_unknown(namespace, reference):
                self._assume(namespace, reference._replace(keys=()))

    def _warn_about_secret_policies(self, manifests: Sequence[Manifest]) -> None:
        """Warn about policies that see hidden values, in their parameter or in a Secret that a manifest updates."""
        updates_secret = any(("Secret", *key) in self._declared for key in self._objects["Secret"])
        for kind in ("MutatingAdmissionPolicy", "ValidatingAdmissionPolicy"):
            for policy in (*self._objects[kind].values(), *(item.obj for item in manifests if item.kind == kind)):
                rules = list_or_empty(get_nested(policy, "spec.matchConstraints.resourceRules"))
                matches_secrets = any("secrets" in list_or_empty(get_nested(rule, "resources")) for rule in rules)
                has_secret_parameter = get_nested(policy, "spec.paramKind") == {"apiVersion": "v1", "kind": "Secret"}
                if has_secret_parameter or (matches_secrets and updates_secret):
                    self._result.warnings.add(Kind.SECRET_POLICY, f"{kind}/{policy['metadata'].get('name')}")

    def _warn_about_storage_classes(self, manifest: Manifest, manifests: Iterable[Manifest]) -> None:
        creates_claims = _is_claim(manifest) or b'"volumeClaimTemplate' in orjson.dumps(manifest.obj, default=str)
        has_class = self._state.has_listed("StorageClass") or any(item.kind == "StorageClass" for item in manifests)
        needs_no_class = self._traits.has_firmware and self._state.firmware.scheduling.binds_local_claims
        if creates_claims and not has_class and not needs_no_class:
            self._result.warnings.add(Kind.NO_STORAGE_CLASS, f"{manifest.kind}/{manifest.name}")

    def _is_declared(self, namespace: str, reference: Reference) -> bool:
        return (reference.kind, *_get_key(namespace, reference)) in self._declared

    def _is_unknown(self, namespace: str, reference: Reference) -> bool:
        """Return whether the state cannot tell if an object exists with the keys that a pod reads."""
        is_built_in = reference.kind == "PriorityClass" and reference.name.startswith("system-")
        if is_built_in or self._state.has_listed(reference.kind, namespace):
            return False
        key = _get_key(namespace, reference)
        is_assumed = (reference.kind, *key) in self._result.assumed_objects
        return key not in self._objects[reference.kind] or (is_assumed and bool(reference.keys))

    def _assume(self, namespace: str, reference: Reference) -> None:
        if reference.kind not in _ASSUMED_KINDS:
            return
        key = _get_key(namespace, reference)
        if key not in self._objects[reference.kind]:
            metadata = {"name": reference.name, "namespace": key[0]} if key[0] else {"name": reference.name}
            obj = {"apiVersion": reference.api_version, "kind": reference.kind, "metadata": metadata}
            self._result.assumed_objects.add((reference.kind, *key))
            if reference.kind == "Namespace":
                metadata["labels"] = {"kubernetes.io/metadata.name": reference.name}  # type: ignore[assignment]
                obj |= {"spec": {"finalizers": ["kubernetes"]}, "status": {"phase": "Active"}}
            manifest = self._declared.get((reference.kind, *key))
            # A manifest without data leaves the contents to someone else, such as an operator.
            sets_data = manifest is not None and any(map(manifest.obj.get, ("binaryData", "data", "stringData")))
            if reference.kind in ("ConfigMap", "Secret") and not sets_data:
                obj["data"] = {UNKNOWN_KEYS: UNKNOWN_VALUE}
            if reference.kind == "Secret" and manifest is not None:
                # The type cannot be changed, so any other would make the copy reject the manifest.
                obj["type"] = str(manifest.obj.get("type") or "Opaque")
            self._add(reference.kind, obj)
        if reference.keys:
            self._objects[reference.kind][key].setdefault("data", {}).update(
                dict.fromkeys(reference.keys, UNKNOWN_VALUE)
            )

    async def _store_kinds(self, kinds: Iterable[str]) -> None:
        store = self._registry.store
        for kind in kinds:
            async for obj in _iter_cooperatively(self._objects[kind].values()):
                resource_type = self._find_type(obj)
                # Skip a cluster-scoped object that exists already, such as the APIService that was created for a CRD.
                if resource_type is not None and not store.get(resource_type.group_resource, get_name(obj)):
                    stored = await self._store(resource_type, obj)
                    if not _is_at_rest(kind, obj):
                        self._result.active[stored.group_resource][stored.key] = None

    async def _store_nodes_and_pods(self, cache: SchedulerCache) -> None:
        pods = list(self._objects["Pod"].values())
        if cache.model.load_order is not None:
            pods.sort(key=get_binding_sort_key)
        # Store pods and nodes in their original order. The scheduler compares their revisions to tell whether the free
        # resources that a board reports already account for a pod.
        entries = [(POD, pod) for pod in pods] + [(NODE, node) for node in self._objects["Node"].values()]
        entries.sort(key=lambda entry: get_revision(entry[1]))
        revisions = {}
        unsettled_nodes = {get_name(node) for node in self._state.nodes if not _is_node_at_rest(node)}
        async for resource_type, obj in _iter_cooperatively(entries):
            stored = await self._store(resource_type, obj)
            revisions[stored.uid] = stored.revision
            if resource_type is POD and is_indexed_pod(obj):
                self._result.indexed_pods[stored.key] = None
            if resource_type is NODE:
                cache.put_node(obj, stored.revision)
                if stored.name in unsettled_nodes:
                    self._result.active[NODE.group_resource][stored.key] = None
            elif self._state.server_profile and is_waiting_for_room(obj):
                # A simulated board makes this pod wait in the copy too, until it can take the room that another frees.
                self._result.active[POD.group_resource][stored.key] = None
            elif _is_frozen(obj) or self._is_stuck_starting(obj):
                self._result.frozen_pods[stored.uid] = obj["spec"]["nodeName"]
            elif not is_finished(obj):
                self._result.active[POD.group_resource][stored.key] = None
                if obj["spec"].get("nodeName") and not is_terminating(obj):
                    self._result.starting_pods.add(stored.uid)
        async for pod in _iter_cooperatively(pods):
            cache.put_pod(pod, revisions[pod["metadata"]["uid"]])

    def _is_stuck_starting(self, pod: JsonObject) -> bool:
        """Return whether a pod has been starting for a long time, and no manifest provides an object that it needs.

        The copy would start such a pod at once, because it lacks the cause, such as a volume that cannot be mounted.
        """
        # If the source cluster is itself a simulator, the copy runs the same kubelet code. Whatever blocks the pod
        # there also blocks it in the copy, so the pod needs no special treatment.
        if self._state.server_profile:
            return False
        if not is_active(pod) or not pod["spec"].get("nodeName") or not list_container_statuses(pod["status"]):
            return False
        since = parse_optional_time(pod["status"].get("startTime") or pod["metadata"]["creationTimestamp"]) or EPOCH
        if self._registry.clock.now() - since < STUCK_AFTER:
            return False
        return not any(self._is_declared(pod["metadata"]["namespace"], item) for item in iter_references(pod["spec"]))

    async def _store(self, resource_type: ResourceType, obj: JsonObject) -> StoredObject:
        content = {name: value for name, value in obj.items() if name not in ("apiVersion", "kind")}
        metadata = content["metadata"]
        key = get_storage_key(resource_type, metadata.get("namespace", ""), metadata["name"])
        return (await self._registry.store.create(resource_type.group_resource, key, content)).stored


async def _iter_cooperatively[T](items: Iterable[T]) -> AsyncIterator[T]:
    for number, item in enumerate(items, 1):
        yield item
        if number % YIELD_EVERY == 0:
            await yield_to_loop()


def _get_key(namespace: str, reference: Reference) -> tuple[str, str]:
    return "" if reference.kind in CLUSTER_SCOPED_KINDS else namespace, reference.name


def _is_claim(manifest: Manifest) -> bool:
    return manifest.kind == "PersistentVolumeClaim"


def _iter_planned_workloads(manifests: Iterable[Manifest]) -> Iterator[tuple[WorkloadId, JsonObject]]:
    for manifest in manifests:
        kind = get_kind_key(manifest.api_version, manifest.kind)
        if kind in WORKLOAD_KINDS and manifest.obj["metadata"].get("name") and find_pod_spec(manifest.obj):
            with suppress(PreviewError, ApiError):  # Applying the manifest reports the error.
                obj = decode_existing(manifest, RESOURCE_TYPES[kind])
                type_meta = {"apiVersion": RESOURCE_TYPES[kind].api_version, "kind": kind}
                yield (kind, manifest.namespace, manifest.name), {**obj, **type_meta}


def _is_frozen(pod: JsonObject) -> bool:
    """Return whether a pod has started, or waits for something that is not simulated, such as its image."""
    status = pod["status"]
    if not pod["spec"].get("nodeName") or is_terminating(pod):
        return False
    statuses = list_container_statuses(status)
    return status["phase"] == "Running" or any(
        get_nested(item, "state.waiting.reason") not in _SIMULATED_WAITS for item in statuses
    )


def _is_node_at_rest(node: JsonObject) -> bool:
    """Return whether a node needs no taint or label from a controller. A handwritten one, without a UID, may."""
    spec = node.get("spec") or {}
    is_healthy = all((item.get("type") == "Ready") == (item.get("status") == "True") for item in get_conditions(node))
    is_restricted = spec.get("taints") or spec.get("unschedulable") or is_terminating(node)
    return "uid" in node["metadata"] and is_healthy and not is_restricted


def _is_at_rest(kind: str, obj: JsonObject) -> bool:
    """Return whether an object's status shows that its controller has nothing to do."""
    status = obj.get("status") or {}
    if kind == "Job":
        return bool(status.get("active") or status.get("conditions"))
    if kind in WORKLOAD_KINDS:
        desired = obj["spec"].get("replicas", status.get("desiredNumberScheduled"))
        current = status.get("replicas", status.get("currentNumberScheduled"))
        updated = status.get("updatedReplicas", status.get("updatedNumberScheduled", current))
        return bool(status.get("observedGeneration") == obj["metadata"]["generation"] and desired == current == updated)
    if kind in ("PersistentVolume", "PersistentVolumeClaim"):
        return status.get("phase") == "Bound"
    return kind not in _ALWAYS_ACTIVE_KINDS and (kind != "HorizontalPodAutoscaler" or bool(status))
