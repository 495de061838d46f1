"""Parse and validate fault scenarios, and match requests against their rules."""

import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from fnmatch import fnmatchcase
from typing import Any, Literal, NamedTuple, get_args

import orjson

from kube32_sim.apimachinery import errors
from kube32_sim.apimachinery.errors import ApiError, FieldError
from kube32_sim.apimachinery.serializer.field_validation import STRICT
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.durations import parse_duration
from kube32_sim.apis.sim import FAULT_SCENARIO_NAME, GROUP, VERSION

WRITE_VERBS = ("create", "update", "patch", "delete", "deletecollection")
Verb = Literal["get", "list", "watch", "create", "update", "patch", "delete", "deletecollection"]
VERBS = get_args(Verb)
CONFLICT_VERBS = ("create", "update", "patch", "delete")
EXPIRABLE_VERBS = ("list", "watch")
NAMED_VERBS = ("get", "create", "update", "patch", "delete")  # A create names an object only for a subresource.
STATUSES = (401, 403, 404, 409, 410, 429, 500, 502, 503, 504)
RETRY_AFTER_STATUSES = (429, 503)
POST_WRITE_STATUSES = (500, 502, 503, 504)  # errors after which a client cannot know whether the write happened
OUTAGE_STATUSES = (429, 500, 502, 503, 504)
WATCH_ENDINGS = ("Close", "Reset", "Expired")
EVENT_TYPES = ("ADDED", "MODIFIED", "DELETED")
LOG = "pods/log"
SESSIONS = ("pods/exec", "pods/attach", "pods/portforward")
CONTAINER_STREAMS = (LOG, *SESSIONS)
TIMINGS = ("Before", "After")
MAX_RULES = 100
MAX_PATTERNS = 100
MAX_PATTERN_LENGTH = 253
MAX_LATENCY = 600.0
_NAME_PATTERN = re.compile(r"[a-z0-9]([-a-z0-9]*[a-z0-9])?")
_MAX_NAME_LENGTH = 63


class RequestAttributes(NamedTuple):
    """The attributes of a request that rules match on.

    Attributes:
        resource: The plural name and any subresource, such as `pods/status`.
        reads_history: The list or watch needs a past revision, so it can fail with 410.
        is_stream: The request is a watch, follows a log, or opens an exec or attach session.
    """

    verb: str
    group: str
    resource: str
    namespace: str
    name: str
    user_agent: str
    user: str
    reads_history: bool = False
    is_stream: bool = False


@dataclass(frozen=True, slots=True)
class WatchFault:
    """A disruption of a watch, a followed log or an exec or attach session. Durations are in seconds of real time.

    Attributes:
        events, seconds: The stream ends when it reaches either limit.
        silence: Before it ends, the stream stays open for this long without sending anything.
        delay: How late the watch sends each event.
        before_event: The watch ends instead of sending this event, counted from 1.
        event_type: If set, `events` and `before_event` count only the events of this type.
    """

    events: int | None = None
    seconds: float | None = None
    ending: str = "Close"
    drops_bookmarks: bool = False
    silence: float = 0.0
    delay: float = 0.0
    before_event: int | None = None
    event_type: str = ""

    @property
    def counts_events(self) -> bool:
        return self.events is not None or self.before_event is not None

    @property
    def applies_to_container_streams(self) -> bool:
        """Whether the fault makes sense for a log or a session, which has no events and cannot expire."""
        needs_events = self.counts_events or self.drops_bookmarks or self.delay
        return not needs_events and self.ending != "Expired"

    @property
    def summary(self) -> str:
        """A summary such as `Close after 3 events or 10s, no bookmarks`."""
        event = f"{self.event_type} event".lstrip()
        limits = [f"{self.events} {event}s"] if self.events is not None else []
        limits += [f"{self.seconds:g}s"] if self.seconds is not None else []
        ends = [f"before {event} {self.before_event}"] if self.before_event is not None else []
        ends += [f"after {' or '.join(limits)}"] if limits else []
        parts = [f"{self.delay:g}s late"] if self.delay else []
        parts += [f"{self.ending} {' or '.join(ends)}"] if ends else []
        parts += [f"silent for {self.silence:g}s first"] if self.silence else []
        return ", ".join(parts + ["no bookmarks"] * self.drops_bookmarks)


@dataclass(frozen=True, slots=True)
class FaultEffect:
    """The effect of a rule on a request.

    Attributes:
        status: HTTP status to fail with, or 0.
        after_request: Apply the effect after the request has been processed.
        latency: Minimum and maximum delay in seconds.
        outage: For this many seconds of real time, all requests of the rule's clients fail in the same way.
    """

    status: int = 0
    retry_after: int | None = None
    reset: bool = False
    after_request: bool = False
    latency: tuple[float, float] = (0.0, 0.0)
    watch_fault: WatchFault | None = None
    outage: float = 0.0

    @property
    def summary(self) -> str:
        """A summary such as `latency 0.2s to 2s, 500 after`."""
        return self.describe(
            "" if not self.latency[1] else " to ".join(f"{seconds:g}s" for seconds in sorted(set(self.latency)))
        )

    def describe(self, latency: str) -> str:
        """Summarize the effect with an already formatted latency, which may be empty."""
        parts = [f"latency {latency}"] if latency else []
        parts += [f"outage {self.outage:g}s"] if self.outage else []
        parts += [str(self.status)] if self.status else []
        parts += ["reset"] if self.reset else []
        parts += [f"watch {self.watch_fault.summary}"] if self.watch_fault is not None else []
        return ", ".join(parts) + " after" * self.after_request

    @property
    def is_failure(self) -> bool:
        return bool(self.status) or self.reset

    def list_applicable_verbs(self) -> Sequence[str]:
        """Return the request verbs that this effect can apply to."""
        if self.watch_fault is not None:
            return ("watch", "get") if self.watch_fault.applies_to_container_streams else ("watch",)
        if self.status == 404:
            return NAMED_VERBS
        if self.status == 409:
            return CONFLICT_VERBS
        if self.status == 410:
            return EXPIRABLE_VERBS
        return WRITE_VERBS if self.after_request else VERBS


@dataclass(frozen=True, slots=True)
class Rule:
    """A fault rule: the requests that it matches, how often it fires, and its effect.

    Attributes:
        patterns: Patterns by `RequestAttributes` field. An omitted field matches anything.
        every: Fire on every Nth matching request.
        times: Fire at most this many times.
        first: Consider only the first N matching requests.
        starts_at, ends_at: The active period, in seconds since the scenario was set.
    """

    name: str
    effect: FaultEffect
    patterns: Mapping[str, Sequence[str]] = field(default_factory=dict)
    probability: float = 1.0
    every: int | None = None
    times: int | None = None
    first: int | None = None
    starts_at: float = 0.0
    ends_at: float | None = None

    @property
    def summary(self) -> str:
        """A summary such as `busy (429 for list pods)`."""
        verbs = ",".join(self.patterns.get("verb", ("*",)))
        resources = ",".join(self.patterns.get("resource", ("*",)))
        return f"{self.name} ({self.effect.summary} for {verbs} {resources})"

    def matches(self, request: RequestAttributes, elapsed: float) -> bool:
        """Return whether the rule matches a request made `elapsed` seconds after the scenario was set."""
        if elapsed < self.starts_at or (self.ends_at is not None and elapsed >= self.ends_at):
            return False
        if not self.affects(request.verb, request.resource):
            return False
        if self.effect.status == 410 and not request.reads_history:
            return False
        if self.is_quota_conflict(request.verb) and not request.namespace:
            return False
        if self.effect.watch_fault is not None and not request.is_stream:
            return False
        return all(_field_matches(name, getattr(request, name), patterns) for name, patterns in self.patterns.items())

    def targets_stream(self, request: RequestAttributes) -> bool:
        """Return whether the rule is meant for a stream, and does not merely include its request in a wildcard."""
        if not request.is_stream or not self.matches(request._replace(reads_history=True), self.starts_at):
            return False
        if self.effect.watch_fault is not None or self.effect.outage:
            return True
        is_unlimited = self.times is None and self.first is None and self.every in (None, 1) and self.probability == 1
        if self.effect.reset and is_unlimited:  # A stream cannot use up a hit that was meant for another request.
            return True
        if request.verb == "watch":
            return set(self.patterns.get("verb", ())) == {"watch"}
        return request.resource in self.patterns.get("resource", ())

    def matches_client(self, request: RequestAttributes) -> bool:
        """Return whether the rule selects the sender of a request, whatever the request is for."""
        return all(
            _field_matches(name, getattr(request, name), self.patterns.get(name, ("*",)))
            for name in ("user", "user_agent")
        )

    @property
    def matches_all_clients(self) -> bool:
        return all("*" in self.patterns.get(name, ("*",)) for name in ("user", "user_agent"))

    def is_quota_conflict(self, verb: str) -> bool:
        """Return whether the effect on this verb is a conflict over a ResourceQuota, which only a namespace has."""
        return self.effect.status == 409 and verb == "create"

    def affects(self, verb: str, resource: str) -> bool:
        """Return whether the effect can apply to a request.

        A wildcard selects only the usual targets of an effect. So a conflict applies to creates, and a watch effect to
        logs and sessions, only if the rule names them.
        """
        if verb not in self.effect.list_applicable_verbs():
            return False
        if self.effect.status == 404 and verb == "create":
            return "/" in resource
        if self.is_quota_conflict(verb):
            return verb in self.patterns.get("verb", ()) and "/" not in resource
        if self.effect.watch_fault is None or verb == "watch":
            return True
        patterns = self.patterns.get("resource", ())
        is_named = any(pattern != "*" and matches_resource(resource, pattern) for pattern in patterns)
        return resource in CONTAINER_STREAMS and is_named


@dataclass(frozen=True, slots=True)
class Scenario:
    """A parsed FaultScenario: its rules and the seed for their random choices."""

    seed: int = 0
    rules: tuple[Rule, ...] = ()


def _field_matches(name: str, value: str, patterns: Sequence[str]) -> bool:
    if name in ("verb", "group"):
        return value in patterns or "*" in patterns
    if name == "resource":
        return any(matches_resource(value, pattern) for pattern in patterns)
    return any(fnmatchcase(value, pattern) for pattern in patterns)


def matches_resource(value: str, pattern: str) -> bool:
    """Return whether a resource matches a pattern such as `pods` (no subresource), `pods/*`, `*/scale` or `*`."""
    if pattern == "*":
        return True
    (plural, _, sub) = value.partition("/")
    (pattern_plural, _, pattern_sub) = pattern.partition("/")
    return pattern_plural in ("*", plural) and (pattern_sub == sub or (pattern_sub == "*" and bool(sub)))


class _ScenarioParser:
    """A scenario parser that collects all field errors."""

    def __init__(self) -> None:
        self.errors: list[FieldError] = []

    def check_minimum(self, path: str, value: Any, minimum: int) -> int | None:
        if value is not None and value < minimum:
            self.errors.append(errors.invalid_value(path, value, f"must be at least {minimum}"))
        return value if value is None else int(value)

    def parse_duration(self, path: str, text: str | None) -> float | None:
        if text is None:
            return None
        try:
            return parse_duration(text)
        except ValueError as error:
            self.errors.append(errors.invalid_value(path, text, str(error)))
            return None

    def check_supported(self, path: str, value: Any, supported: Iterable[Any]) -> None:
        if value is not None and value not in supported:
            self.errors.append(errors.not_supported(path, value, map(str, supported)))

    def forbid(self, path: str, reason: str) -> None:
        self.errors.append(errors.forbidden_field(path, reason))

    def parse_scenario(self, spec: JsonObject) -> Scenario:
        rules = spec.get("rules") or []
        if not rules:
            self.errors.append(errors.required("spec.rules", "must contain at least one rule"))
        if len(rules) > MAX_RULES:
            self.errors.append(errors.too_many("spec.rules", len(rules), MAX_RULES))
            rules = rules[:MAX_RULES]
        seed = spec.get("seed") or 0
        self.check_minimum("spec.seed", seed, 0)
        parsed = [self.parse_rule(f"spec.rules[{index}]", rule) for index, rule in enumerate(rules)]
        for index, rule in enumerate(parsed):
            if rule.name and rule.name in {other.name for other in parsed[:index]}:
                self.errors.append(errors.duplicate(f"spec.rules[{index}].name", rule.name))
        return Scenario(seed, tuple(parsed))

    def parse_rule(self, path: str, rule: JsonObject) -> Rule:
        name = rule.get("name") or ""
        if not name:
            self.errors.append(errors.required(f"{path}.name", "every rule must have a name"))
        elif not _NAME_PATTERN.fullmatch(name) or len(name) > _MAX_NAME_LENGTH:
            reason = (
                "must be a DNS label: at most 63 lowercase letters, digits or hyphens, with no hyphen at either end"
            )
            self.errors.append(errors.invalid_value(f"{path}.name", name[:MAX_PATTERN_LENGTH], reason))
        effect = self.parse_effect(f"{path}.effect", rule.get("effect") or {})
        match = rule.get("match") or {}
        starts_at = self.parse_duration(f"{path}.match.from", match.get("from")) or 0.0
        ends_at = self.parse_duration(f"{path}.match.until", match.get("until"))
        if ends_at is not None and ends_at <= starts_at:
            reason = "must be later than `match.from`"
            self.errors.append(errors.invalid_value(f"{path}.match.until", match["until"], reason))
        every = self.check_minimum(f"{path}.every", rule.get("every"), 1)
        probability = rule.get("probability")
        if probability is not None and not 0 <= probability <= 1:
            self.errors.append(errors.invalid_value(f"{path}.probability", probability, "must be between 0 and 1"))
        if probability is not None and every is not None:
            self.forbid(f"{path}.every", "cannot be combined with `probability`")
        first = self.check_minimum(f"{path}.match.first", match.get("first"), 1)
        if every is not None and first is not None and every > first:
            self.forbid(f"{path}.every", "cannot be greater than `match.first`, because the rule would never fire")
        return Rule(
            name,
            effect,
            self.parse_patterns(f"{path}.match", match, effect),
            1.0 if probability is None else float(probability),
            every,
            self.check_minimum(f"{path}.times", rule.get("times"), 1),
            first,
            starts_at,
            ends_at,
        )

    def parse_patterns(self, path: str, match: JsonObject, effect: FaultEffect) -> dict[str, Sequence[str]]:
        by_field: dict[str, Sequence[str]] = {}
        for plural, name in _MATCH_FIELDS.items():
            patterns = match.get(plural)
            if patterns is None:
                continue
            if len(patterns) > MAX_PATTERNS:
                self.errors.append(errors.too_many(f"{path}.{plural}", len(patterns), MAX_PATTERNS))
                patterns = patterns[:MAX_PATTERNS]
            for index, pattern in enumerate(patterns):
                self.validate_pattern(f"{path}.{plural}[{index}]", name, pattern, effect)
            if patterns:
                by_field[name] = tuple(patterns)
        return by_field

    def validate_pattern(self, path: str, name: str, pattern: str, effect: FaultEffect) -> None:
        if len(pattern) > MAX_PATTERN_LENGTH:
            self.errors.append(errors.too_long(path, MAX_PATTERN_LENGTH))
        elif not pattern and name != "group":
            self.errors.append(errors.required(path))
        elif name == "verb":
            possible = (*effect.list_applicable_verbs(), "*")
            self.check_supported(path, pattern, (*VERBS, "*"))
            if pattern in VERBS and pattern not in possible:
                self.forbid(
                    path,
                    f"the effect does not apply to {pattern}; "
                    f"supported verbs: {', '.join(effect.list_applicable_verbs())}",
                )
        elif name == "group" and pattern == GROUP:
            self.forbid(path, "faults cannot be injected into the simulator's own API group")
        elif name == "resource" and not all(part for part in pattern.split("/", 1)):
            self.errors.append(
                errors.invalid_value(path, pattern, "must have the form pods, pods/status, */scale or *")
            )

    def parse_effect(self, path: str, effect: JsonObject) -> FaultEffect:
        status = effect.get("status")
        reset = bool(effect.get("reset"))
        watch = effect.get("watch")
        self.check_supported(f"{path}.status", status, STATUSES)
        self.check_supported(f"{path}.when", effect.get("when"), TIMINGS)
        after = effect.get("when") == "After"
        latency = self.parse_latency(path, effect)
        watch_fault = None if watch is None else self.parse_watch_fault(f"{path}.watch", watch)
        outage = self.parse_outage(path, effect)
        if not (status or reset or latency[1] or watch is not None or effect.get("outage") is not None):
            self.errors.append(errors.required(path, "must specify `status`, `reset`, `latency`, `outage` or `watch`"))
        if status and reset:
            self.forbid(f"{path}.reset", "cannot be combined with `status`")
        if watch is not None and (status or reset):
            self.forbid(f"{path}.watch", f"cannot be combined with `{'status' if status else 'reset'}`")
        if after:
            self.validate_post_write_effect(path, status, watch)
        retry_after = self.check_minimum(f"{path}.retryAfter", effect.get("retryAfter"), 0)
        if retry_after is not None and status not in RETRY_AFTER_STATUSES:
            self.forbid(f"{path}.retryAfter", f"requires `status` to be {' or '.join(map(str, RETRY_AFTER_STATUSES))}")
        if outage and not status:
            reset = True
        return FaultEffect(status or 0, retry_after, reset, after, latency, watch_fault, outage)

    def parse_outage(self, path: str, effect: JsonObject) -> float:
        seconds = self.parse_duration(f"{path}.outage", effect.get("outage"))
        if seconds is None:
            return 0.0
        if seconds <= 0:
            self.errors.append(errors.invalid_value(f"{path}.outage", effect["outage"], "must be longer than 0s"))
        for name in ("latency", "watch"):
            if effect.get(name) is not None:
                self.forbid(f"{path}.{name}", "cannot be combined with `outage`")
        if effect.get("when") == "After":
            self.forbid(f"{path}.when", "'After' cannot be combined with `outage`")
        if effect.get("status") not in (None, *OUTAGE_STATUSES):
            self.forbid(f"{path}.status", f"must be one of {', '.join(map(str, OUTAGE_STATUSES))} in an outage")
        return seconds

    def validate_post_write_effect(self, path: str, status: int | None, watch: JsonObject | None) -> None:
        if status in STATUSES and status not in POST_WRITE_STATUSES:
            allowed = ", ".join(map(str, POST_WRITE_STATUSES))
            self.forbid(
                f"{path}.when",
                f"'After' requires `reset` or a `status` in ({allowed}); {status} implies that nothing was written",
            )
        if watch is not None:
            self.forbid(f"{path}.when", "'After' cannot be combined with `watch`")

    def parse_latency(self, path: str, effect: JsonObject) -> tuple[float, float]:
        minimum = self.parse_duration(f"{path}.latency", effect.get("latency"))
        maximum = self.parse_duration(f"{path}.latencyMost", effect.get("latencyMost"))
        if "latencyMost" in effect and effect.get("latency") is None:
            self.errors.append(errors.required(f"{path}.latency", "must be set if `latencyMost` is set"))
        for name, seconds in (("latency", minimum), ("latencyMost", maximum)):
            if seconds is not None and seconds > MAX_LATENCY:
                reason = f"must be no longer than {MAX_LATENCY:g}s"
                self.errors.append(errors.invalid_value(f"{path}.{name}", effect[name], reason))
        if minimum is not None and maximum is not None and maximum < minimum:
            self.errors.append(
                errors.invalid_value(f"{path}.latencyMost", effect["latencyMost"], "must not be less than `latency`")
            )
        minimum = minimum or 0.0
        return (minimum, minimum if maximum is None else maximum)

    def parse_watch_fault(self, path: str, watch: JsonObject) -> WatchFault:
        events = self.check_minimum(f"{path}.afterEvents", watch.get("afterEvents"), 1)
        seconds = self.parse_duration(f"{path}.after", watch.get("after"))
        drop_bookmarks = bool(watch.get("dropBookmarks"))
        ending = watch.get("ending")
        self.check_supported(f"{path}.ending", ending, WATCH_ENDINGS)
        silence = self.parse_duration(f"{path}.silence", watch.get("silence"))
        delay = self.parse_duration(f"{path}.delay", watch.get("delay"))
        before_event = self.check_minimum(f"{path}.beforeEvent", watch.get("beforeEvent"), 1)
        if before_event is not None and events is not None:
            self.forbid(f"{path}.beforeEvent", "cannot be combined with `afterEvents`")
        counts_events = before_event is not None or events is not None
        event_type = watch.get("eventType")
        self.check_supported(f"{path}.eventType", event_type, EVENT_TYPES)
        if event_type is not None and not counts_events:
            self.forbid(f"{path}.eventType", "requires `beforeEvent` or `afterEvents`")
        ends = counts_events or any(watch.get(name) is not None for name in ("after", "silence"))
        if ending is not None and not ends:
            reason = "must specify `after`, `beforeEvent`, `afterEvents` or `silence` if `ending` is set"
            self.errors.append(errors.required(f"{path}.after", reason))
        elif not (ends or delay or drop_bookmarks):
            reason = "must specify `beforeEvent`, `afterEvents`, `after`, `silence`, `delay` or `dropBookmarks`"
            self.errors.append(errors.required(path, reason))
        if silence is not None and not counts_events and seconds is None:
            seconds = 0.0
        return WatchFault(
            events=events,
            seconds=seconds,
            ending=ending or "Close",
            drops_bookmarks=drop_bookmarks,
            silence=silence or 0.0,
            delay=delay or 0.0,
            before_event=before_event,
            event_type=event_type or "",
        )


_MATCH_FIELDS = {
    "verbs": "verb",
    "groups": "group",
    "resources": "resource",
    "namespaces": "namespace",
    "names": "name",
    "userAgents": "user_agent",
    "users": "user",
}
"""The `RequestAttributes` field for each key of a rule's `match`."""


def decode_scenario(text: str) -> JsonObject:
    """Decode a FaultScenario from YAML or JSON. Raise InputError if it is malformed, or ApiError for a bad field."""
    # This loads the API server, which most actions of `kube32-sim faults` do not need.
    from kube32_sim.apimachinery.inputs.documents import parse_object
    from kube32_sim.apiserver.endpoints import bodies

    resource_type = bodies.build_body_type(GROUP, VERSION, "FaultScenario")
    data = orjson.dumps(parse_object(text))
    # The output of `faults show` can be applied again. Its `nodeFaults` are ignored, like its status.
    return bodies.decode_body(data, "json", resource_type, STRICT, ignored_fields=("nodeFaults",))[0]


def format_error(error: ApiError) -> str:
    """Format the field errors of a rejected scenario without the object's kind and name."""
    causes = (error.details or {}).get("causes") or ()
    messages = [f"{cause['field']}: {cause['message']}" for cause in causes if cause.get("field")]
    return "; ".join(messages) or error.message


def parse_spec(spec: JsonObject, *, name: str = FAULT_SCENARIO_NAME) -> tuple[Scenario, list[FieldError]]:
    """Parse a decoded spec, and return the scenario and any field errors that make it invalid."""
    parser = _ScenarioParser()
    if name != FAULT_SCENARIO_NAME:
        parser.errors.append(
            errors.invalid_value("metadata.name", name, f"must be {FAULT_SCENARIO_NAME}: only one scenario can exist")
        )
    return parser.parse_scenario(spec), parser.errors
