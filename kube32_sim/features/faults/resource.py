"""The scenario of faults that stands, as the object `faultscenarios/cluster`, and what it has done so far.

It belongs to this process: it is stored nowhere, and other replicas have their own.  Here it is decided which requests
meet a fault, in the order in which they came, by a stream of chance that each rule has for itself; what that does to
them is `middleware`'.
"""

from __future__ import annotations

import hashlib
from collections import deque
from collections.abc import Collection, Iterable
from dataclasses import dataclass
from typing import TYPE_CHECKING, NamedTuple

import orjson

from kube32_sim.apimachinery import errors
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.clock import Clock, rfc3339_micro
from kube32_sim.apimachinery.util.ids import IdGenerator
from kube32_sim.apis.sim import API_VERSION, GROUP
from kube32_sim.apiserver.registry.interfaces import WriteRequest

if TYPE_CHECKING:
    from kube32_sim.features.faults.scenario import Effect, RequestAttributes, Rule, Scenario, WatchFault

NAME = "cluster"
PLURAL = "faultscenarios"
KIND = "FaultScenario"
MAX_TRANSCRIPT_ENTRIES = 1000
"""Faults that the transcript holds."""
_RANDOM_RESOLUTION = 1_000_000
"""In how many steps chance is divided."""
MAX_PATH_LENGTH = 512


class InjectedFault(NamedTuple):
    """What happens to one request.  latency: seconds; before and after the work.

    failure: what fails the request; breaking: what becomes of its watch; None where nothing does.  rules: all names.
    """

    rules: tuple[str, ...] = ()
    before: float = 0.0
    delay_after: float = 0.0
    failure: Effect | None = None
    watch_fault: WatchFault | None = None


NO_INJECTION = InjectedFault()


@dataclass(slots=True)
class _ActiveRule:
    """One rule at work.  trigger_rng: of whether it happens; lengths: of how long latencies are."""

    rule: Rule
    trigger_rng: IdGenerator
    latency_rng: IdGenerator
    matched: int = 0
    hit: int = 0

    def should_fire(self) -> bool:
        """Whether a request that matches meets it.  Chance is drawn for each, so that the stream stays in step."""
        rule = self.rule
        self.matched += 1
        if rule.first is not None and self.matched > rule.first:
            self.matched = rule.first
            return False
        if rule.every is not None:
            happens = self.matched % rule.every == 0
        else:
            happens = self.trigger_rng.integer(_RANDOM_RESOLUTION) < rule.probability * _RANDOM_RESOLUTION
        if happens and rule.times is not None and self.hit >= rule.times:
            return False
        self.hit += happens
        return happens

    def sample_latency(self) -> float:
        least, most = self.rule.effect.latency
        return (
            least + (most - least) * self.latency_rng.integer(_RANDOM_RESOLUTION) / _RANDOM_RESOLUTION
            if most > least
            else least
        )


class ActiveScenario:
    """A scenario at work."""

    def __init__(self, scenario: Scenario, clock: Clock) -> None:
        self._clock = clock
        self._since = clock.now()
        self._requests = 0
        self._rules = [
            _ActiveRule(
                rule, _rule_rng(scenario.seed, rule.name, "chance"), _rule_rng(scenario.seed, rule.name, "lengths")
            )
            for rule in scenario.rules
        ]
        self._transcript: deque[JsonObject] = deque(maxlen=MAX_TRANSCRIPT_ENTRIES)
        self._recorded = 0

    def evaluate(self, request: RequestAttributes, path: str) -> InjectedFault:
        """What happens to the next request; it is counted and told by that."""
        self._requests += 1
        now = self._clock.now()
        passed, fault = now - self._since, NO_INJECTION
        for counted in self._rules:
            rule = counted.rule
            if not rule.matches(request, passed) or not counted.should_fire():
                continue
            effect, length = rule.effect, counted.sample_latency()
            fault = fault._replace(rules=(*fault.rules, rule.name))
            fault = (
                fault._replace(delay_after=fault.delay_after + length)
                if effect.after
                else fault._replace(before=fault.before + length)
            )
            self._record(now, request, path, rule, length)
            if effect.fails:
                fault = fault._replace(failure=effect)
                break
            if effect.watch_fault is not None and fault.watch_fault is None:
                fault = fault._replace(watch_fault=effect.watch_fault)
        return fault

    def _record(self, now: float, request: RequestAttributes, path: str, rule: Rule, length: float) -> None:
        self._recorded += 1
        self._transcript.append(
            {
                "n": self._requests,
                "time": rfc3339_micro(now),
                "verb": request.verb,
                "path": path[:MAX_PATH_LENGTH],
                "userAgent": request.user_agent,
                "rule": rule.name,
                "effect": rule.effect.describe(f"{length * 1000:.0f}ms" if length else ""),
            }
        )

    def status(self) -> JsonObject:
        status: JsonObject = {
            "since": rfc3339_micro(self._since),
            "requests": self._requests,
            "rules": [{"name": c.rule.name, "matched": c.matched, "hit": c.hit} for c in self._rules],
            "transcript": [dict(met) for met in self._transcript],
        }
        forgotten = self._recorded - len(self._transcript)
        return status | ({"forgotten": forgotten} if forgotten else {})


def _rule_rng(seed: int, name: str, what: str) -> IdGenerator:
    """Chance of a rule's own: what other rules draw does not change it."""
    return IdGenerator(int.from_bytes(hashlib.sha256(f"{seed}/{name}/{what}".encode()).digest()[:8]))


class FaultScenarioResource:
    """An `apiserver.registry.virtual_resources.VirtualResource` with one object at most.  running: None while there is
    none, which is all that requests ask."""

    def __init__(self, clock: Clock) -> None:
        self.active: ActiveScenario | None = None
        self._clock = clock
        self._obj: JsonObject = {}
        self._set = 0
        """How many there were."""

    def objects(self) -> Iterable[JsonObject]:
        if self.active is not None:
            yield {**self._obj, "metadata": dict(self._obj["metadata"]), "status": self.active.status()}

    async def post(self, request: WriteRequest, obj: JsonObject) -> JsonObject:
        raise errors.path_not_found()  # it has no subresources

    def pending_names(self) -> Collection[str]:
        return ()

    async def create(self, request: WriteRequest, obj: JsonObject) -> JsonObject:
        made = self.set(obj, dry_run=request.dry_run)
        return {name: value for name, value in made.items() if name not in ("apiVersion", "kind")}

    async def update(self, request: WriteRequest, obj: JsonObject) -> JsonObject:
        if request.name != NAME:
            raise errors.not_found(GROUP, PLURAL, request.name)
        return self.set(obj, dry_run=request.dry_run)

    async def delete(self, request: WriteRequest) -> None:
        self.clear()

    def clear(self) -> None:
        self.active, self._obj = None, {}

    def load(self, obj: JsonObject) -> JsonObject:
        """The same of an object that nobody has looked at yet.  Raises ApiError 400 and 422."""
        from kube32_sim.features.faults.scenario import decode_scenario

        return self.set(decode_scenario(orjson.dumps(obj)))

    def set(self, obj: JsonObject, *, dry_run: bool = False) -> JsonObject:
        """Begin anew, whatever there was.  obj: as decoded.  Answers the object; raises ApiError 422."""
        from kube32_sim.features.faults.scenario import read

        scenario, wrong = read(obj.get("spec") or {})
        given = obj.get("metadata") or {}
        if given.get("name", NAME) != NAME:
            reason = f"there is one scenario, named {NAME}"
            wrong.insert(0, errors.invalid_value("metadata.name", given["name"], reason))
        if wrong:
            raise errors.invalid(GROUP, KIND, given.get("name", NAME), wrong)
        running = ActiveScenario(scenario, self._clock)
        uid = _rule_rng(scenario.seed, "", f"uid {self._set + 1}").uid()
        metadata = {"name": NAME, "uid": uid, "creationTimestamp": self._clock.timestamp()}
        metadata |= {key: given[key] for key in ("labels", "annotations") if given.get(key)}
        made = {"metadata": metadata, "spec": obj["spec"]}
        if not dry_run:
            self.active, self._obj = running, made
            self._set += 1
        return {"apiVersion": API_VERSION, "kind": KIND, **made, "status": running.status()}
