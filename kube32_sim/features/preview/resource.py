"""Serve SchedulingPreview requests from the server's current state. The copy runs on the server's event loop."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from functools import partial

from kube32_sim.apimachinery import errors
from kube32_sim.apimachinery.authorization import AuthorizationAttributes
from kube32_sim.apimachinery.errors import ApiError, FieldError
from kube32_sim.apimachinery.resources import ResourceType
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.crashes import BackgroundTaskError
from kube32_sim.apimachinery.util.offload import offload, run_step
from kube32_sim.apis.sim import GROUP
from kube32_sim.apiserver.registry.identity import ensure_namespace_matches
from kube32_sim.apiserver.registry.interfaces import WriteRequest
from kube32_sim.apiserver.registry.registry import Registry
from kube32_sim.apiserver.registry.virtual_resources import authorize_read
from kube32_sim.client.input_problems import InputProblem
from kube32_sim.client.manifests import Manifest, ManifestError, parse_manifests
from kube32_sim.features.preview.ask import ask
from kube32_sim.features.preview.cluster_copy.control_plane import ControlPlaneFactory
from kube32_sim.features.preview.output.placements import build_document
from kube32_sim.features.preview.question import Apply, Question
from kube32_sim.features.preview.questions.apply.manifests import check_manifests
from kube32_sim.features.preview.results import MAX_NODE_RESULTS, Prediction, PreviewError
from kube32_sim.features.preview.scheduling.profiles import find_strict_conflict
from kube32_sim.features.preview.source.live import CapturedState, MayList
from kube32_sim.features.preview.source.state import ClusterState
from kube32_sim.options import BASELINE, DEFAULT_PROFILE, SCHEDULER_PROFILES, Firmware
from kube32_sim.options.profiles import ProfileChoice, choose_profile
from kube32_sim.options.values import ConfigDocument
from kube32_sim.storage.gc_pause import pause_gc

KIND = "SchedulingPreview"
# One SchedulingPreview request may place at most this many pods.
MAX_PODS = 5_000
# The response to an invalid request lists at most this many field errors.
MAX_CAUSES = 50

_TEXT_FIELD = "spec.text"


@dataclass(frozen=True, slots=True)
class _PreviewRequest:
    """A parsed SchedulingPreview spec."""

    profile: str
    limit: int
    manifests: Sequence[Manifest]
    strict: bool = False


class PreviewResource:
    """The handler for SchedulingPreview requests."""

    def __init__(
        self,
        *,
        registry: Registry,
        profile: ProfileChoice,
        scheduler_config: ConfigDocument | None,
        strict: bool,
        firmware: Firmware,
        control_plane_factory: ControlPlaneFactory,
    ) -> None:
        self._registry = registry
        self._profile = profile
        self._scheduler_config = scheduler_config
        self._strict = strict
        self._firmware = firmware
        self._control_plane_factory = control_plane_factory

    async def preview(self, request: WriteRequest, obj: JsonObject) -> JsonObject:
        """Compute a preview and return the object with its status. Raise ApiError (403, 422 or 500) on failure."""
        for plural in ("nodes", "pods"):
            authorize_read(
                self._registry.authorizer, request, AuthorizationAttributes("list", "", "v1", plural), "a preview"
            )
        metadata = obj.setdefault("metadata", {})
        spec = obj.get("spec") or {}
        ensure_namespace_matches(request, metadata)
        name = metadata.get("name", "")
        preview_request = await run_step(_parse_request, name, spec, self._profile.scheduler, size=request.size)
        if preview_request.strict and (
            conflict := find_strict_conflict(choose_profile(preview_request.profile), self._profile)
        ):
            raise errors.invalid(GROUP, KIND, name, [errors.invalid_value("spec.strict", True, conflict)])
        may_list = partial(self._may_list, request)
        try:
            prediction = await self._predict(preview_request, may_list)
            if prediction.rejections:
                raise PreviewError(*prediction.rejections)
        except PreviewError as error:
            raise _build_invalid_error(name, error.problems, preview_request) from None
        except BackgroundTaskError as error:
            raise errors.internal_error(f"the preview has no answer: {error}") from None
        echoed = {key: metadata[key] for key in ("name", "labels", "annotations") if metadata.get(key)}
        document = build_document(prediction, preview_request.profile)
        for field in document["status"].keys() & {"problems", "warnings"}:
            document["status"][field] = [_omit_text_field(line) for line in document["status"][field]]
        return {**document, "metadata": echoed, "spec": {**spec, "profile": preview_request.profile}}

    def _may_list(self, write: WriteRequest, resource_type: ResourceType, namespace: str) -> bool:
        attributes = AuthorizationAttributes(
            "list", resource_type.group, resource_type.version, resource_type.plural, namespace=namespace
        )
        return self._registry.authorizer.decide(write.user, attributes).allowed

    async def _predict(self, request: _PreviewRequest, may_list: MayList) -> Prediction:
        captured = CapturedState(self._registry, request.manifests, may_list, blobs=self._strict or request.strict)
        max_pods = min(MAX_PODS, MAX_NODE_RESULTS // max(1, len(captured.nodes)))
        check_manifests(request.manifests, len(captured.nodes), max_pods)
        # Pause Python's garbage collector. Nearly everything that a preview allocates lives until the preview ends, so
        # the collector would take time and free almost nothing.
        with pause_gc():
            return await self._simulate(request, captured, max_pods)

    async def _simulate(self, request: _PreviewRequest, captured: CapturedState, max_pods: int) -> Prediction:
        """Predict with a copy of the cluster, which is garbage on return and so never reaches an older generation."""
        state = self._add_settings(await offload(captured.decode), request)
        question = Question(
            topic=Apply(details=True, limit=request.limit),
            manifests=request.manifests,
            profile=request.profile,
            strict=request.strict,
            firmware=self._firmware,
            max_pods=max_pods,
        )
        finding = (await ask(state, question, self._control_plane_factory)).finding
        assert isinstance(finding, Prediction)
        return finding

    def _add_settings(self, state: ClusterState, request: _PreviewRequest) -> ClusterState:
        config = self._scheduler_config if request.profile == self._profile.scheduler else None
        firmware = {} if self._firmware is BASELINE else {"firmware": self._firmware.name}
        return replace(
            state,
            server_profile=self._profile,
            server_options=firmware | ({"strict": True} if self._strict else {}),
            scheduler_config=config,
        )


def _parse_request(name: str, spec: JsonObject, default_profile: str) -> _PreviewRequest:
    """Parse and validate a spec. Raise ApiError (422) with one cause per invalid field."""
    profile = spec.get("profile") or default_profile
    limit = spec.get("limit") or 0
    field_errors = []
    if profile not in SCHEDULER_PROFILES:
        field_errors.append(errors.not_supported("spec.profile", profile, sorted(SCHEDULER_PROFILES)))
    if limit < 0:
        field_errors.append(errors.invalid_value("spec.limit", limit, "must be greater than or equal to 0"))
    pods = spec.get("pods") or []
    objects = spec.get("objects") or []
    text = spec.get("text") or ""
    if not pods and not objects and not text:
        field_errors.append(errors.required("spec.pods", "must specify spec.pods, spec.objects or spec.text"))
    for index, pod in enumerate(pods):
        field_errors += _validate_pod(pod, f"spec.pods[{index}]")
    if field_errors:
        raise errors.invalid(GROUP, KIND, name, field_errors[:MAX_CAUSES])
    values = [({**pod, "apiVersion": "v1", "kind": "Pod"}, f"spec.pods[{index}]") for index, pod in enumerate(pods)]
    values += [(obj, f"spec.objects[{index}]") for index, obj in enumerate(objects)]
    try:
        manifests = parse_manifests(values, [(text, _TEXT_FIELD)], spec.get("namespace") or "default")
        if text and not manifests:
            raise ManifestError(InputProblem(_TEXT_FIELD, "no objects found"))
        return _PreviewRequest(profile, limit, manifests, bool(spec.get("strict")))
    except ManifestError as error:
        raise _build_invalid_error(name, error.problems, _PreviewRequest(profile, limit, ())) from None


def _omit_text_field(message: str) -> str:
    """Leave only the document's number in a location, because whoever pasted the text does not know the field."""
    return message.replace(f"{_TEXT_FIELD}, ", "")


def _validate_pod(pod: JsonObject, field: str) -> Iterator[FieldError]:
    for name, expected in (("apiVersion", "v1"), ("kind", "Pod")):
        if pod.get(name, expected) not in ("", expected):
            yield errors.not_supported(f"{field}.{name}", pod[name], [expected])
    metadata = pod.get("metadata") or {}
    if not metadata.get("name") and not metadata.get("generateName"):
        yield errors.required(f"{field}.metadata.name", "name or generateName is required")


def _build_invalid_error(name: str, problems: Sequence[InputProblem], request: _PreviewRequest) -> ApiError:
    """Return a 422 that blames each problem on its field. One that is in no manifest concerns the cluster."""
    sources = {manifest.display_name: manifest.source for manifest in request.manifests}
    causes = []
    for problem in problems[:MAX_CAUSES]:
        origin, *items = sources.get(problem.location, problem.location).split(", ")
        if origin == _TEXT_FIELD:
            place = problem.location.removeprefix(origin).removeprefix(", ")
            field, message = origin, _omit_text_field(str(problem._replace(location=place)))
        elif origin.startswith("spec."):
            field, message = ".".join(filter(None, (origin, *items, problem.field))), problem.message
        else:
            field, message = "spec" if request.profile == DEFAULT_PROFILE else "spec.profile", str(problem)
        causes.append(FieldError("FieldValueInvalid", field, message))
    return errors.invalid(GROUP, KIND, name, causes)
