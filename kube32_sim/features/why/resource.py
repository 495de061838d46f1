"""Serve the `explanations` resource."""

from kube32_sim.apimachinery import errors
from kube32_sim.apimachinery.authorization import AuthorizationAttributes
from kube32_sim.apimachinery.clock.timestamps import format_rfc3339, format_rfc3339_micro
from kube32_sim.apimachinery.group_resources import ENDPOINT_SLICES
from kube32_sim.apimachinery.output.commands import Commands
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.causes import ObjectRef
from kube32_sim.apis.sim import API_VERSION, GROUP
from kube32_sim.apis.sim.explanations import FIELDS_WITH_COMMANDS
from kube32_sim.apiserver.registry.interfaces import WriteRequest
from kube32_sim.apiserver.registry.registry import Registry
from kube32_sim.apiserver.registry.virtual_resources import authorize_read
from kube32_sim.features.why import objects
from kube32_sim.features.why.explainer import Explainer
from kube32_sim.features.why.journal import Journal
from kube32_sim.features.why.journal_index import RESOURCE_BY_KIND
from kube32_sim.features.why.serialization import serialize_ref

KIND = "Explanation"


class ExplanationResource:
    """Validates and authorizes a request for an Explanation, and has the explainer answer it."""

    def __init__(self, registry: Registry, journal: Journal, explainer: Explainer, commands: Commands) -> None:
        self._registry = registry
        self._journal = journal
        self._explainer = explainer
        self._commands = commands

    async def explain(self, request: WriteRequest, obj: JsonObject) -> JsonObject:
        """Return the Explanation with its status filled in.

        Raises ApiError 422 if the spec is invalid, 403 if the user may not get the object, and 404 if the object is not
        found in the store, the journal or, for a pod, any Event.
        """
        spec = obj.get("spec") or {}
        field = "object" if spec.get("object") else "pod"
        target = _parse_target(spec, field)
        if target.kind == "Service":
            await self._registry.ensure_fresh(self._registry.table.get_by_group_resource(ENDPOINT_SLICES))
        group, plural = RESOURCE_BY_KIND[target.kind]
        read = AuthorizationAttributes("get", group, "v1", plural, "", target.namespace, target.name)
        authorize_read(self._registry.authorizer, request, read, "an explanation")
        explain = self._explainer.explain_pod if target.kind == "Pod" else self._explainer.explain_object
        now = self._registry.clock.now()
        status = {
            "now": format_rfc3339_micro(now),
            "recordedSince": format_rfc3339_micro(self._journal.complete_since),
            **explain(request.user, target),
        }
        if status.get("nodes"):
            pod = f"{target.namespace}/{target.name}"
            status["previewCommand"] = self._commands.kube32_sim("preview", "--explain", pod)
        kubectl = self._commands.kubectl()
        if any(kubectl in line for name in FIELDS_WITH_COMMANDS for line in status.get(name, ())):
            status["kubectl"] = kubectl
        return {
            "kind": KIND,
            "apiVersion": API_VERSION,
            "metadata": {"creationTimestamp": format_rfc3339(now)},
            "spec": {field: serialize_ref(target, with_kind=field == "object")},
            "status": status,
        }


def _parse_target(spec: JsonObject, field: str) -> ObjectRef:
    """Return the object that `spec.pod` or `spec.object` names. Raise a 422 ApiError if it is invalid."""
    reference = spec.get(field) or {}
    kind = reference.get("kind", "") if field == "object" else "Pod"
    causes = []
    if field == "object" and spec.get("pod"):
        causes.append(errors.forbidden_field("spec.pod", "may not be set together with spec.object"))
    if kind != "Pod" and kind not in objects.KINDS:
        causes.append(errors.not_supported("spec.object.kind", kind, ("Pod", *objects.KINDS)))
    if not reference.get("name"):
        causes.append(errors.required(f"spec.{field}.name", f"must specify the {field} to explain"))
    if causes:
        raise errors.invalid(GROUP, KIND, "", causes)
    namespace = "" if kind in objects.CLUSTER_SCOPED_KINDS else reference.get("namespace") or "default"
    return ObjectRef(kind, namespace, reference["name"], reference.get("uid") or "")
