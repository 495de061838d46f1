"""`POST /apis/sim.kube32.io/v1alpha1/schedulingpreviews`: where pods would go, as the server sees it now.

By the profile of the server's scheduler, if that is `kube32`, its own picture is asked, so the answer is what a create
would come to.  It is made without a turn for anybody else, and is bounded for that.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass

from kube32_controllers.scheduler import Scheduler

from kube32_sim.apimachinery import errors
from kube32_sim.apimachinery.authorization import Attributes
from kube32_sim.apimachinery.errors import FieldError
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.clock import RealClock
from kube32_sim.apis.sim import GROUP
from kube32_sim.apiserver.registry.identity import ensure_namespace_matches
from kube32_sim.apiserver.registry.interfaces import WriteRequest
from kube32_sim.apiserver.registry.registry import Registry
from kube32_sim.apiserver.registry.virtual_resources import authorize_read
from kube32_sim.client.manifests import Manifest, ManifestError, parse_manifests
from kube32_sim.features.preview.live import (
    TranslationCache,
    build_state,
    read_full_state,
    read_related_state,
    simulate_live,
)
from kube32_sim.features.preview.placements import CandidatePod, ClusterState, PreviewError
from kube32_sim.features.preview.placer import (
    MAX_NODE_RESULTS,
    Placer,
    create_placer,
    missing_controller_warnings,
    place_all,
)
from kube32_sim.features.preview.printer import document
from kube32_sim.features.preview.profiles import DEFAULT_PROFILE, PROFILES
from kube32_sim.features.preview.workloads import expand_manifests
from kube32_sim.storage.gc_pause import pause_gc

KIND = "SchedulingPreview"
MAX_PODS = 5_000
"""Of one request: those of a StatefulSet take half a millisecond each, in which nobody else has a turn."""
MAX_CACHED_OBJECTS = 20_000
"""Nodes and pods of which it is remembered what Kestrel makes of them, while previews follow each other."""
CACHE_TTL = 60.0
"""Seconds, of the time outside, until that is forgotten after the last one."""
MAX_CAUSES = 50
"""Told of one request."""

_PLACE = re.compile(r"(spec\.(?:pods|objects)\[\d+\])((?:, items\[\d+\])*)")
_NAMED = r"(?:metadata|spec|status|apiVersion|kind|items|value)\b[\w.\[\]/()-]*"
_FIELD = re.compile(rf"({_NAMED})(?:: (?=.)| (?=not set|must))")


@dataclass(frozen=True, slots=True)
class _Request:
    """What is asked, checked as far as it can be by itself."""

    profile: str
    limit: int
    manifests: Sequence[Manifest]


class PreviewResource:
    """Answers what is posted.

    scheduler: None where it is switched off.  Then, and where it goes by other rules than the preview, the picture is
    made of what is stored.
    """

    def __init__(self, registry: Registry, scheduler: Scheduler | None) -> None:
        self._registry = registry
        self._scheduler = scheduler
        self._translations: TranslationCache | None = None
        self._real = RealClock()
        self._cancel_expiry: Callable[[], object] = lambda: None

    def answer(self, asked: WriteRequest, obj: JsonObject) -> JsonObject:
        """The object with its status, apiVersion and kind.  Raises ApiError 403 and 422."""
        for plural in ("nodes", "pods"):
            authorize_read(self._registry.authorizer, asked, Attributes("list", "", "v1", plural), "a preview")
        metadata, spec = obj.setdefault("metadata", {}), obj.get("spec") or {}
        ensure_namespace_matches(asked, metadata)
        name = metadata.get("name", "")
        request = _read(name, spec)
        try:
            with pause_gc():
                status = self._status(request)
        except PreviewError as error:
            raise errors.invalid(GROUP, KIND, name, list(_causes(error, request))[:MAX_CAUSES]) from None
        named = {key: metadata[key] for key in ("name", "labels", "annotations") if metadata.get(key)}
        found = document((), request.profile)
        return {**found, "metadata": named, "spec": {**spec, "profile": request.profile}, "status": status}

    def _status(self, request: _Request) -> JsonObject:
        store, scheduler = self._registry.store, self._scheduler
        if not PROFILES[request.profile].models_boards:
            translations = self._refresh_translations()
            wanted, state = self._candidates(request, build_state(store, translations.nodes, translations.pods))
            return _build_status(create_placer(request.profile, state, wanted, translations), wanted, state, request)
        if scheduler is None or scheduler.framework.plugins.name != request.profile:
            wanted, state = self._candidates(request, read_full_state(store))
            return _build_status(create_placer(request.profile, state, wanted), wanted, state, request)
        wanted, state = self._candidates(request, read_related_state(store, request.manifests))
        with simulate_live(scheduler.framework, store, state) as simulation:
            return _build_status(Placer(simulation), wanted, state, request)

    def _candidates(self, request: _Request, state: ClusterState) -> tuple[list[CandidatePod], ClusterState]:
        maximum = min(MAX_PODS, MAX_NODE_RESULTS // max(1, len(state.nodes)))
        upstream = not PROFILES[request.profile].models_boards
        return expand_manifests(request.manifests, state, upstream=upstream, most=maximum)

    def _refresh_translations(self) -> TranslationCache:
        """What there is, in Kestrel's terms; kept for a while, unless it is much."""
        translations = self._translations or TranslationCache(self._registry.store)
        translations.refresh()
        self._forget()
        if translations.size <= MAX_CACHED_OBJECTS:
            self._translations = translations
            self._cancel_expiry = self._real.call_at(self._real.now() + CACHE_TTL, self._forget)
        return translations

    def _forget(self) -> None:
        self._translations = None
        self._cancel_expiry()


def _build_status(placer: Placer, wanted: Sequence[CandidatePod], state: ClusterState, request: _Request) -> JsonObject:
    placements = place_all(placer, wanted, details=True, limit=request.limit)
    status: JsonObject = document(placements, placer.profile)["status"]
    warnings = dict.fromkeys((*state.warnings, *missing_controller_warnings(wanted, placer.profile), *placer.warnings))
    return {**status, "warnings": list(warnings)} if warnings else status


# reading


def _read(name: str, spec: JsonObject) -> _Request:
    """Raises ApiError 422 with a cause for everything that is wrong with the request itself."""
    profile, limit = spec.get("profile") or DEFAULT_PROFILE, spec.get("limit") or 0
    failures = []
    if profile not in PROFILES:
        failures.append(errors.not_supported("spec.profile", profile, sorted(PROFILES)))
    if limit < 0:
        failures.append(errors.invalid_value("spec.limit", limit, "must be greater than or equal to 0"))
    pods, objects = spec.get("pods") or [], spec.get("objects") or []
    if not pods and not objects:
        failures.append(errors.required("spec.pods", "pods to place, or manifests in spec.objects"))
    for index, pod in enumerate(pods):
        failures += _validate_pod(pod, f"spec.pods[{index}]")
    if failures:
        raise errors.invalid(GROUP, KIND, name, failures[:MAX_CAUSES])
    values = [({**pod, "apiVersion": "v1", "kind": "Pod"}, f"spec.pods[{index}]") for index, pod in enumerate(pods)]
    values += [(obj, f"spec.objects[{index}]") for index, obj in enumerate(objects)]
    try:
        return _Request(profile, limit, parse_manifests(values))
    except ManifestError as error:
        found = list(_causes(error, _Request(profile, limit, ())))
        raise errors.invalid(GROUP, KIND, name, found[:MAX_CAUSES]) from None


def _validate_pod(pod: JsonObject, field: str) -> Iterator[FieldError]:
    for name, expected in (("apiVersion", "v1"), ("kind", "Pod")):
        if pod.get(name, expected) not in ("", expected):
            yield errors.not_supported(f"{field}.{name}", pod[name], [expected])
    metadata = pod.get("metadata") or {}
    if not metadata.get("name") and not metadata.get("generateName"):
        yield errors.required(f"{field}.metadata.name", "name or generateName is required")


# what is wrong, by field


def _causes(error: PreviewError | ManifestError, request: _Request) -> Iterator[FieldError]:
    """A line of a preview's error begins with what it is about: the title of a manifest, or its source alone.

    Else it is about the cluster, which a profile may not be able to express.
    """
    titles = {manifest.source: manifest.title for manifest in request.manifests}
    elsewhere = "spec" if PROFILES[request.profile].models_boards else "spec.profile"
    for line in str(error).split("\n"):
        place = _PLACE.match(line)
        if place is None:
            yield FieldError("FieldValueInvalid", elsewhere, line)
            continue
        title = titles.get(place[0], "")
        told = line.removeprefix(title if title and line.startswith(title) else place[0]).removeprefix(": ")
        field = place[1] + place[2].replace(", ", ".")
        found = _FIELD.match(told)
        if found is not None:
            field, told = f"{field}.{found[1]}", told[found.end() :]
        yield FieldError("FieldValueInvalid", field, told)
