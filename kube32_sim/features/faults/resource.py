"""Serve `faultscenarios/cluster` and decide which requests receive a fault.

The scenario is local to this process and is not persisted. Requests are evaluated in arrival order, and each rule has
its own random number generator. `middleware` applies the selected faults.
"""

import hashlib
from collections import Counter, deque
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from itertools import count
from math import inf
from typing import TYPE_CHECKING, NamedTuple

from kube32_sim.apimachinery import errors
from kube32_sim.apimachinery.clock.base import Clock
from kube32_sim.apimachinery.clock.timers import Callback, do_nothing
from kube32_sim.apimachinery.clock.timestamps import format_rfc3339_micro
from kube32_sim.apimachinery.output.terminal import pluralize
from kube32_sim.apimachinery.resources import ResourceTable
from kube32_sim.apimachinery.types import GroupResource, JsonObject
from kube32_sim.apimachinery.util.ids import IdGenerator
from kube32_sim.apis.sim import API_VERSION, FAULT_SCENARIO_NAME, GROUP
from kube32_sim.apiserver.registry.interfaces import WriteRequest

if TYPE_CHECKING:
    from kube32_sim.features.faults.scenario import FaultEffect, RequestAttributes, Rule, Scenario, WatchFault

NAME = FAULT_SCENARIO_NAME
PLURAL = "faultscenarios"
KIND = "FaultScenario"
MAX_TRANSCRIPT_ENTRIES = 1000
_RANDOM_RESOLUTION = 1_000_000
MAX_PATH_LENGTH = 512

Warn = Callable[[Sequence[str]], None]


class InjectedFault(NamedTuple):
    """The combined effect of the rules that fired for one request. Delays are in seconds.

    Attributes:
        started_outage: The rule whose outage began with this request. The caller must end it with `end_outage`.
    """

    rules: tuple[str, ...] = ()
    delay_before: float = 0.0
    delay_after: float = 0.0
    failure: FaultEffect | None = None
    watch_fault: WatchFault | None = None
    started_outage: Rule | None = None


NO_INJECTION = InjectedFault()


@dataclass(slots=True)
class _ActiveRule:
    """A rule with its counters and random number generators."""

    rule: Rule
    trigger_rng: IdGenerator
    latency_rng: IdGenerator
    matched: int = 0
    injected: int = 0

    def should_fire(self) -> bool:
        """Count a matching request, and return whether the rule fires for it."""
        rule = self.rule
        self.matched += 1
        if rule.first is not None and self.matched > rule.first:
            self.matched = rule.first
            return False
        if rule.every is not None:
            fires = self.matched % rule.every == 0
        else:
            fires = self.trigger_rng.generate_integer(_RANDOM_RESOLUTION) < rule.probability * _RANDOM_RESOLUTION
        if fires and rule.times is not None and self.injected >= rule.times:
            return False
        self.injected += fires
        return fires

    def sample_latency(self) -> float:
        low, high = self.rule.effect.latency
        return (
            low + (high - low) * self.latency_rng.generate_integer(_RANDOM_RESOLUTION) / _RANDOM_RESOLUTION
            if high > low
            else low
        )


class ActiveScenario:
    """The runtime state of a scenario: rule counters and a transcript of injected faults.

    Each fault is also counted in `injections`, which outlives the scenario.

    Attributes:
        compacted: For each resource whose watch expired after a silence, the oldest revision that can be watched.
        on_recovery: Is called when an outage for all clients ends.
    """

    def __init__(self, scenario: Scenario, clock: Clock, injections: Counter[str]) -> None:
        self._injections = injections
        self._clock = clock
        self._started_at = clock.now()
        self._requests = 0
        self._seed = scenario.seed
        self._rules: list[_ActiveRule] = []
        for rule in scenario.rules:
            self.add_rule(rule)
        self.compacted: dict[GroupResource, int] = {}
        self.on_recovery: Callback = do_nothing
        self._outages: dict[str, Rule] = {}
        self._revisions_after_outage: dict[str, tuple[Rule, int]] = {}
        self._transcript: deque[JsonObject] = deque(maxlen=MAX_TRANSCRIPT_ENTRIES)
        self._recorded = 0

    def add_rule(self, rule: Rule) -> None:
        trigger_rng = _create_rule_rng(self._seed, rule.name, "chance")
        latency_rng = _create_rule_rng(self._seed, rule.name, "lengths")
        self._rules.append(_ActiveRule(rule, trigger_rng, latency_rng))

    def describe_unused_rules(self) -> list[str]:
        return [
            f"fault rule {active.rule.summary} injected nothing: {pluralize(active.matched, 'request')} matched"
            for active in self._rules
            if not active.injected
        ]

    @property
    def has_outage(self) -> bool:
        """Whether an outage is in progress."""
        return bool(self._outages)

    @property
    def is_control_plane_down(self) -> bool:
        """Whether an outage for all clients is in progress. One for only some of them stands for a partition."""
        return any(rule.matches_all_clients for rule in self._outages.values())

    def find_outage(self, request: RequestAttributes) -> Rule | None:
        """Return the rule of an outage in progress that affects the sender of a request."""
        return next((rule for rule in self._outages.values() if rule.matches_client(request)), None)

    def end_outage(self, rule: Rule, revision: int) -> None:
        """Serve the rule's clients again. `revision` is the store's current one."""
        del self._outages[rule.name]
        self._revisions_after_outage[rule.name] = (rule, revision)
        if rule.matches_all_clients:
            self.on_recovery()

    def get_oldest_watchable_revision(self, request: RequestAttributes) -> int:
        """Return the oldest revision from which past faults allow a watch to resume, or 0 if there is no limit.

        A restarted API server fills its watch cache with a new list, so it has no events from before an outage ended.
        """
        limits = [revision for rule, revision in self._revisions_after_outage.values() if rule.matches_client(request)]
        return max([self.compacted.get((request.group, request.resource), 0), *limits])

    def evaluate(self, request: RequestAttributes, path: str, *, only: Sequence[Rule] | None = None) -> InjectedFault:
        """Select the faults for a request, from all rules or `only` some, and record them in the transcript."""
        self._requests += 1
        now = self._clock.now()
        elapsed = now - self._started_at
        if (outage := self.find_outage(request)) is not None:
            self._record(now, request, path, outage, latency=0.0)
            return InjectedFault(rules=(outage.name,), failure=outage.effect)
        fault = NO_INJECTION
        for active_rule in self._rules:
            rule = active_rule.rule
            is_selected = only is None or rule in only
            if not is_selected or not rule.matches(request, elapsed) or not active_rule.should_fire():
                continue
            effect = rule.effect
            latency = active_rule.sample_latency()
            fault = fault._replace(rules=(*fault.rules, rule.name))
            fault = (
                fault._replace(delay_after=fault.delay_after + latency)
                if effect.after_request
                else fault._replace(delay_before=fault.delay_before + latency)
            )
            self._record(now, request, path, rule, latency)
            if effect.outage:
                self._outages[rule.name] = rule
                fault = fault._replace(started_outage=rule)
            if effect.is_failure:
                fault = fault._replace(failure=effect)
                break
            if effect.watch_fault is not None and fault.watch_fault is None:
                fault = fault._replace(watch_fault=effect.watch_fault)
        return fault

    def _record(self, now: float, request: RequestAttributes, path: str, rule: Rule, latency: float) -> None:
        self._recorded += 1
        self._injections[rule.summary] += 1
        self._transcript.append(
            {
                "n": self._requests,
                "time": format_rfc3339_micro(now),
                "verb": request.verb,
                "path": path[:MAX_PATH_LENGTH],
                "userAgent": request.user_agent,
                "rule": rule.name,
                "effect": rule.effect.describe(f"{latency * 1000:.0f}ms" if latency else ""),
            }
        )

    def build_status(self) -> JsonObject:
        status: JsonObject = {
            "since": format_rfc3339_micro(self._started_at),
            "requests": self._requests,
            "rules": [{"name": c.rule.name, "matched": c.matched, "hit": c.injected} for c in self._rules],
            "transcript": [dict(entry) for entry in self._transcript],
        }
        dropped = self._recorded - len(self._transcript)
        return status | ({"forgotten": dropped} if dropped else {})


def _create_rule_rng(seed: int, name: str, purpose: str) -> IdGenerator:
    """Create a seeded random number generator for one rule and purpose, independent of all other generators."""
    return IdGenerator(int.from_bytes(hashlib.sha256(f"{seed}/{name}/{purpose}".encode()).digest()[:8]))


class FaultScenarioResource:
    """The virtual resource for the FaultScenario singleton.

    Attributes:
        active: None while no scenario is set.
        injections: The number of affected requests by rule summary, including rules that have been removed.
        inject_into_open_streams: Applies new rules to the streams that are already open, and returns warnings.
        on_recovery: Is called when an outage for all clients ends, or is removed.
    """

    def __init__(self, clock: Clock, table: ResourceTable) -> None:
        self.active: ActiveScenario | None = None
        self.injections: Counter[str] = Counter()
        self.inject_into_open_streams: Callable[[ActiveScenario, Sequence[Rule]], list[str]] = lambda *_: []
        self.on_recovery: Callback = do_nothing
        self._recovered_at = -inf
        self._table = table
        self._clock = clock
        self._obj: JsonObject = {}
        self._generation = 0
        self._unused_removed_rules: deque[str] = deque(maxlen=MAX_TRANSCRIPT_ENTRIES)

    def list_objects(self) -> Iterable[JsonObject]:
        if self.active is not None:
            yield {**self._obj, "metadata": dict(self._obj["metadata"]), "status": self.active.build_status()}

    async def post(self, request: WriteRequest, obj: JsonObject) -> JsonObject:
        raise errors.path_not_found()

    async def create(self, request: WriteRequest, obj: JsonObject) -> JsonObject:
        created = self._write(request, obj)
        return {name: value for name, value in created.items() if name not in ("apiVersion", "kind")}

    async def update(self, request: WriteRequest, obj: JsonObject) -> JsonObject:
        if request.name != NAME:
            error = errors.not_found(GROUP, PLURAL, request.name)
            error.message += f"; the name must be {NAME}: only one scenario can exist"
            raise error
        return self._write(request, obj)

    def _write(self, request: WriteRequest, obj: JsonObject) -> JsonObject:
        from kube32_sim.features.faults.reachability import warn_about_unserved_resources

        written = self.set(obj, dry_run=request.dry_run, warn=request.warn)
        request.warn(warn_about_unserved_resources(written["spec"]["rules"], self._table))
        return written

    async def delete(self, request: WriteRequest) -> None:
        self.clear()

    def describe_unused_rules(self) -> list[str]:
        """Describe the rules that have never injected a fault, including those that were removed or replaced."""
        return [*self._unused_removed_rules, *(self.active.describe_unused_rules() if self.active else ())]

    def get_last_outage_time(self) -> float:
        """Return the latest Unix time of an outage for all clients: now during one, or -inf if there has been none."""
        now = self._clock.now()
        return now if self.active and self.active.is_control_plane_down else min(now, self._recovered_at)

    def _record_recovery(self) -> None:
        self._recovered_at = self._clock.now()
        self.on_recovery()

    def clear(self) -> None:
        if self.active is not None:
            self._unused_removed_rules += self.active.describe_unused_rules()
            self.active.on_recovery = do_nothing  # An outage ends now, although its timer still fires later.
            if self.active.is_control_plane_down:
                self._record_recovery()
        self.active = None
        self._obj = {}

    def set(self, obj: JsonObject, *, dry_run: bool = False, warn: Warn = lambda _: None) -> JsonObject:
        """Validate a decoded FaultScenario, activate it unless `dry_run` is set, and return it with its status.

        Raises:
            ApiError: The scenario is invalid (422).
        """
        requested = obj.get("metadata") or {}
        scenario = self._parse(requested.get("name", NAME), obj.get("spec") or {})
        active = ActiveScenario(scenario, self._clock, self.injections)
        uid = _create_rule_rng(scenario.seed, "", f"uid {self._generation + 1}").generate_uid()
        metadata = {"name": NAME, "uid": uid, "creationTimestamp": self._clock.now_rfc3339()}
        metadata |= {key: requested[key] for key in ("labels", "annotations") if requested.get(key)}
        created = {"metadata": metadata, "spec": obj["spec"]}
        if not dry_run:
            self.clear()
            self.active = active
            active.on_recovery = self._record_recovery
            self._obj = created
            self._generation += 1
            warn(self.inject_into_open_streams(active, scenario.rules))
        return {"apiVersion": API_VERSION, "kind": KIND, **created, "status": active.build_status()}

    def add_rule(self, rule: JsonObject, *, warn: Warn = lambda _: None) -> str:
        """Name a rule, append it to the scenario without resetting the other rules, and return its name.

        Raises:
            ApiError: The rule is invalid (422).
        """
        spec = self._obj.get("spec", {})
        rules = spec.get("rules", [])
        taken = {other["name"] for other in rules}
        name = next(name for number in count(1) if (name := f"fault-{number}") not in taken)
        spec = {**spec, "rules": [*rules, {"name": name, **rule}]}
        if self.active is None:
            self.set({"spec": spec}, warn=warn)
        else:
            parsed = self._parse(NAME, spec).rules[-1]
            self.active.add_rule(parsed)
            self._obj = {**self._obj, "spec": spec}
            warn(self.inject_into_open_streams(self.active, [parsed]))
        return name

    def _parse(self, name: str, spec: JsonObject) -> Scenario:
        from kube32_sim.features.faults.reachability import check_rule
        from kube32_sim.features.faults.scenario import parse_spec

        scenario, field_errors = parse_spec(spec, name=name)
        if not field_errors:
            for index, rule in enumerate(scenario.rules):
                field_errors += check_rule(f"spec.rules[{index}]", rule, self._table)
        if field_errors:
            raise errors.invalid(GROUP, KIND, name, field_errors)
        return scenario
