"""Wait for `kubectl wait --for` conditions, and explain why a condition is not met."""

import json
from collections import deque
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from contextlib import ExitStack
from functools import partial
from typing import TYPE_CHECKING, cast

from kube32_sim.apimachinery.clock.real import IDLE_POLL_SECONDS, RealClock
from kube32_sim.apimachinery.clock.timestamps import format_rfc3339
from kube32_sim.apimachinery.clock.virtual import VirtualClock
from kube32_sim.apimachinery.meta import get_conditions, get_event_time, get_labels, get_name, get_namespaced_name
from kube32_sim.apimachinery.mock_defenses.unmocked import timedelta
from kube32_sim.apimachinery.output.terminal import escape_unprintable, format_closest_names, format_noun_and_names
from kube32_sim.apimachinery.selectors import parse_label_selector
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.durations import format_duration, to_seconds
from kube32_sim.apimachinery.util.usage_errors import UsageTimeoutError, UsageValueError
from kube32_sim.apis.core.node_state import LEASE_NAMESPACE
from kube32_sim.apis.core.pod.state import is_ready, is_terminating
from kube32_sim.apiserver.registry.registry import Registry
from kube32_sim.client import CLOCKS, EVENTS, JOBS, LEASES, NODES, PODS, find_object
from kube32_sim.client.references import Reference
from kube32_sim.cluster.engine import Engine
from kube32_sim.cluster.python_api.conditions import (
    ROLLOUT_RESOURCES,
    find_rollout_failure,
    format_condition,
    parse_condition,
)
from kube32_sim.cluster.python_api.outcomes import find_final_outcome
from kube32_sim.features.pacing.concurrent_code import BLOCKED_TASKS, CALLER_TASKS
from kube32_sim.features.pacing.waits import WaitPacer
from kube32_sim.features.why.diagnosis import PodDiagnoser, describe_label_values
from kube32_sim.features.why.hints import PodAdvisor
from kube32_sim.features.why.objects import describe_missing_controller, list_dependents, list_pods
from kube32_sim.features.why.reported_status import describe_missing_ready_condition
from kube32_sim.features.why.unknown_nodes import describe_missing_ready_report
from kube32_sim.kubelet.runtime import unsimulated
from kube32_sim.kubelet.runtime.explain import (
    list_local_output,
    list_local_pods,
    list_local_program_hints,
    list_skipped_commands,
    list_unused_rules,
)
from kube32_sim.kubelet.runtime.manager import ContainerRuntime
from kube32_sim.storage.objects import Event, StoredObject

if TYPE_CHECKING:
    from kube32_sim.apimachinery.clock.shared import SharedClock, SharedWait

type Pacer = WaitPacer | SharedWait

MAX_LINES = 10  # per section of a failure message
# A condition with one of these waits for a container to end, crash or restart, which depends on its program.
_PROGRAM_OUTCOMES = ("containerStatuses", "=Succeeded", "=Failed", "Ready=False")
_READY_CONDITIONS = ("condition=ready", "condition=ready=true")


def format_status(obj: JsonObject) -> str:
    """Format the scalar fields of an object's status on one line."""
    status = obj.get("status")
    if not isinstance(status, dict):
        return ""
    scalars = ((name, value) for name, value in status.items() if not isinstance(value, list | dict))
    return ", ".join(f"{name} {value if isinstance(value, str) else json.dumps(value)}" for name, value in scalars)


def format_pod_problems(registry: Registry, runtime: ContainerRuntime, pods: Sequence[JsonObject]) -> Iterable[str]:
    """Yield a section for each namespace in which some of the pods fail or are not ready, with their last log lines."""
    diagnoser = PodDiagnoser(registry, runtime)
    for namespace in sorted({pod["metadata"]["namespace"] for pod in pods}):
        problems = diagnoser.diagnose(pod for pod in pods if pod["metadata"]["namespace"] == namespace)
        if problems:
            yield f"  pods that are not ready or have restarted, in namespace {namespace}:"
        for problem in problems[:MAX_LINES]:
            yield f"    {problem.describe()}"
            yield from (f"      | {line}" for line in problem.log)
        if len(problems) > MAX_LINES:
            yield f"    and {len(problems) - MAX_LINES} more"


def format_local_output(runtime: ContainerRuntime) -> Iterable[str]:
    """Yield a section with the last log lines of each local program that is running."""
    for container, output in list_local_output(runtime).items():
        yield from format_section(f"log of the local program in pod/{container}", output, last=True)


def format_event(event: JsonObject) -> str:
    involved = event.get("involvedObject") or {}
    count = event.get("count") or (event.get("series") or {}).get("count") or 1
    times = f" (x{count})" if count > 1 else ""
    reference = f"{str(involved.get('kind', '')).lower()}/{involved.get('name', '')}"
    message = event.get("message", "")
    return f"{get_event_time(event)} {event.get('type', '')} {event.get('reason', '')} {reference}: {message}{times}"


def format_section(title: str, lines: Sequence[str], last: bool = False) -> Iterable[str]:
    """Yield a title and the first `MAX_LINES` lines, or the last ones if `last` is set. Skip an empty section."""
    if not lines:
        return
    yield f"  {title}:"
    visible = lines[-MAX_LINES:] if last else lines[:MAX_LINES]
    yield from (f"    {escape_unprintable(line)}" for line in visible)
    if len(lines) > len(visible):
        yield f"    and {len(lines) - len(visible)} {'earlier' if last else 'more'}"


VIRTUAL_TIMEOUT = 600.0  # default timeout in seconds on a virtual or ticking clock
REAL_TIMEOUT = 30.0  # default timeout in seconds on the real clock
LOCAL_TIMEOUT = 60.0  # default limit on the seconds for which local programs hold a wait to real time


async def list_events(engine: Engine, namespace: str = "", kind: str = "", name: str = "") -> list[JsonObject]:
    """Return the stored and the removed Events about objects, oldest first. An empty argument matches anything."""
    fields = {"involvedObject.kind": kind, "involvedObject.name": name}
    selector = ",".join(f"{path}={value}" for path, value in fields.items() if value)
    stored = await engine.client.list(EVENTS, namespace, field_selector=selector)
    event_log = engine.history.log_events()
    current = [
        event
        for event in stored.items
        if not event_log.is_from_earlier_namespace(
            event["metadata"]["namespace"], int(event["metadata"]["resourceVersion"])
        )
    ]
    return sorted([*event_log.list_removed(namespace, kind, name), *current], key=get_event_time)


def describe_skipped_commands(
    pods: Iterable[JsonObject], runtime: ContainerRuntime, shown: str, *, is_suspect: Callable[[JsonObject], bool]
) -> Iterable[str]:
    """Yield a section on the commands, probes and hooks that are not run, other than those that `shown` mentions."""
    first_pods: dict[str, str] = {}  # by message, which the pods of a workload have in common
    for pod in pods:
        for message in list_skipped_commands(pod, runtime, is_suspect=is_suspect(pod)):
            first_pods.setdefault(message, pod["metadata"]["name"])
    lines = [f"pod/{name}: {message}" for message, name in first_pods.items() if message not in shown]
    return format_section("commands that are not simulated", lines)


async def poll_real_time(condition: Callable[[], object], seconds: float) -> bool:
    """Poll a condition, and return whether it became true within `seconds` of real time."""
    real = RealClock()
    until = real.monotonic() + seconds
    while not condition():
        if real.monotonic() >= until:
            return False
        await real.step(real.now() + IDLE_POLL_SECONDS)
    return True


def _format_real_time(pacer: Pacer) -> str:
    return f"{pacer.real_elapsed:.1f}s of real time passed"


class ConditionWaiter:
    """Helper that waits until objects meet a condition and reports diagnostics on timeout.

    Args:
        uid: The UID of the object whose deletion is awaited. By default, it is read when the wait begins.
    """

    def __init__(
        self,
        engine: Engine,
        target: Reference,
        condition: str | Callable[[JsonObject], object],
        labels: str = "",
        uid: str = "",
    ) -> None:
        self._engine = engine
        self._traits = engine.profile.traits
        self._target = target
        self._condition = parse_condition(condition, is_for_type=not target.name)
        self._client = engine.client
        self._keyword = self._condition.text if isinstance(condition, str) else ""  # A function may have any name.
        # An object that lacks the labels must not count as deleted, so its name alone decides.
        self._labels = "" if target.name and self._keyword == "delete" else labels
        self._original_uids = {uid} if uid and self._keyword == "delete" else set()
        self._selector = parse_label_selector(self._labels)
        # A wait for a whole type keeps these between the reads of all its objects.
        self._backlog: deque[tuple[str, str]] = deque()  # the namespaces and names that have yet to meet the condition
        self._changed: dict[str, StoredObject] = {}  # since the last step
        self._has_final_outcome = False
        if self._keyword == "rollout" and target.resource not in ROLLOUT_RESOURCES:
            raise UsageValueError(
                f"{target.resource_type.plural} have no rollout: name a Deployment, DaemonSet or StatefulSet, "
                "or use a condition such as condition=Ready"
            )

    async def wait(
        self,
        timeout: str | float | timedelta | None,
        *,
        may_others_act: Callable[[], bool],
        check_programs: Callable[[], None],
    ) -> list[JsonObject]:
        """Return the objects once they meet the condition.

        A futile wait ends early unless `may_others_act`. So does any wait in which `check_programs` raises.
        """
        engine = self._engine
        default = VIRTUAL_TIMEOUT if isinstance(engine.clock, VirtualClock) else REAL_TIMEOUT
        seconds = default if timeout is None else to_seconds(timeout)
        programs = engine.programs
        warn = partial(engine.history.warn, "wait_for")
        # The condition can depend on a heartbeat or a futile retry only if it is about one of these resources.
        skip_idle = self._target.resource not in (NODES, LEASES, EVENTS, CLOCKS)
        deferred = engine.clock.deferred_writes
        may_defer = skip_idle and isinstance(engine.clock, VirtualClock)
        with ExitStack() as stack:
            pacer: Pacer
            if engine.clock.mode == "Shared":
                shared = cast("SharedClock", engine.clock)
                programs.report_blocked_tasks(warn)
                stack.callback(programs.store.subscribe(lambda _: shared.wake_waiters()))
                pacer = shared.begin_wait(seconds)
            else:
                stack.enter_context(programs.clients.record_polls())
                stack.enter_context(programs.leases.limit_renewals(warn))
                pacer = WaitPacer(programs, seconds, warn, skip_idle=skip_idle)
            stack.callback(pacer.close)
            stack.callback(engine.clock.end_advance_early)
            stack.enter_context(deferred.allow() if may_defer else deferred.forbid())
            if self._keyword in ("delete", "rollout") and not self._original_uids:
                self._original_uids = {obj["metadata"]["uid"] for obj in await self._read(self._labels)}
            await engine.settle()
            if not self._target.name and (self._keyword == "rollout" or self._target.resource in (PODS, JOBS)):
                stack.callback(engine.store.subscribe(self._note_change, [self._target.resource_type.group_resource]))
            has_time_left = True
            while True:
                check_programs()
                # A script's loop skips its rounds in a long advance. Nobody knows when a wait will end, so expect it
                # to skip as much time again as it has so far.
                engine.clock.advance_end = engine.clock.now() + pacer.elapsed - pacer.real_elapsed * engine.clock.speed
                is_overdue = not has_time_left or (timeout is None and pacer.held_seconds >= LOCAL_TIMEOUT)
                if not is_overdue and not self._may_fail_early(may_others_act) and await self._find_unmet_object():
                    has_time_left = await pacer.step()
                    continue
                objects = await self._fetch()
                if self._keyword == "rollout" and (failure := await self._find_rollout_failure(objects)):
                    raise UsageTimeoutError(await self._format_failure(objects, f"failed, because {failure}"))
                if self._is_met(objects):
                    if deferred:
                        await engine.clock.wait_until_idle()  # This also waits for the deferred writes.
                    return objects
                if not has_time_left:
                    raise UsageTimeoutError(await self._format_timeout_message(objects, seconds, pacer))
                if (outcome := self._describe_final_outcome(objects, self._condition.text)) and not may_others_act():
                    message = await self._format_failure(objects, f"can no longer be met, because {outcome}")
                    elapsed = f"{format_duration(round(pacer.elapsed))} on the cluster's clock"
                    raise UsageTimeoutError(f"{message}\n  waited: {elapsed}; {_format_real_time(pacer)}")
                if is_overdue:
                    raise UsageTimeoutError(await self._format_timeout_message(objects, round(pacer.elapsed), pacer))
                self._has_final_outcome = bool(outcome)
                if not self._target.name:
                    self._backlog = deque((obj["metadata"].get("namespace", ""), get_name(obj)) for obj in objects)
                has_time_left = await pacer.step()

    async def _find_unmet_object(self) -> bool:
        """Return whether an object in the backlog still keeps the wait from ending.

        One such object is enough, so a step need not read all the others. Only a read of all of them ends the wait.
        """
        while self._backlog:
            obj = await self._get(*self._backlog[0], labels="" if self._keyword == "delete" else self._labels)
            is_awaited = obj is not None and (self._keyword != "delete" or self._is_original(obj))
            if is_awaited and not self._condition.is_met(obj):
                return True
            self._backlog.popleft()
        return False

    def _note_change(self, event: Event) -> None:
        stored = event.stored
        if self._target.namespace in ("", stored.namespace) and self._selector.matches(stored.labels):
            self._changed[stored.key] = stored

    def _may_fail_early(self, may_others_act: Callable[[], bool]) -> bool:
        """Return whether an object may have failed for good, which need not be the first one in the backlog."""
        changed = [stored.get_object() for stored in self._changed.values()]
        self._changed.clear()
        if self._keyword == "rollout":
            return any(map(find_rollout_failure, changed))
        self._has_final_outcome |= bool(self._describe_final_outcome(changed, self._condition.text))
        return self._has_final_outcome and not may_others_act()

    async def _find_rollout_failure(self, objects: list[JsonObject]) -> str:
        if self._target.name and self._original_uids and not await self._read_originals():
            return "the object has been deleted"
        return "; ".join(filter(None, map(find_rollout_failure, objects)))

    async def _fetch(self) -> list[JsonObject]:
        """Return the objects that the condition is about."""
        return await (self._read_originals() if self._keyword == "delete" else self._read(self._labels))

    async def _read_originals(self) -> list[JsonObject]:
        """Return the original objects that remain. A replaced one has been deleted, and a relabeled one has not."""
        return [obj for obj in await self._read(labels="") if self._is_original(obj)]

    def _is_original(self, obj: JsonObject) -> bool:
        return obj["metadata"]["uid"] in self._original_uids

    async def _read(self, labels: str) -> list[JsonObject]:
        target = self._target
        if not target.name:
            return (await self._client.list(target.resource, target.namespace, label_selector=labels)).items
        obj = await self._get(target.namespace, target.name, labels=labels)
        return [] if obj is None else [obj]

    async def _get(self, namespace: str, name: str, *, labels: str) -> JsonObject | None:
        obj = await find_object(self._client, self._target.resource, namespace, name)
        return obj if obj is not None and parse_label_selector(labels).matches(get_labels(obj)) else None

    def _is_met(self, objects: list[JsonObject]) -> bool:
        if not objects:
            return self._condition.is_met(None)
        return all(self._condition.is_met(obj) for obj in objects)  # `map` would take a StopIteration for the end.

    def _describe_final_outcome(self, objects: list[JsonObject], condition: str | None) -> str:
        store = self._engine.registry.store
        for obj in objects:
            outcome = find_final_outcome(store, self._target, obj, condition, traits=self._traits)
            if outcome and not self._condition.is_met(obj):
                return f"{self._target.resource_type.singular}/{obj['metadata']['name']} has finished as {outcome}"
        return ""

    async def _format_timeout_message(self, objects: list[JsonObject], seconds: float, pacer: Pacer) -> str:
        clock = self._engine.clock
        problem = f"was not met within {format_duration(seconds)}"
        if not isinstance(clock, VirtualClock):  # which includes the ticking clock
            return await self._format_failure(objects, f"{problem} (real time)", timed_out=True)
        problem += f" (simulated time, now {format_rfc3339(clock.now())}; {_format_real_time(pacer)})"
        message = await self._format_failure(objects, problem, timed_out=True)
        if clock.mode == "Virtual" and (CALLER_TASKS.get() or BLOCKED_TASKS.get()):
            message += '\n  hint: a virtual clock does not wait for your other tasks to act; use clock="ticking"'
        return f"{message}\n  waited in real time for {pacer.waited_for}" if pacer.waited_for else message

    async def _format_failure(self, objects: list[JsonObject], problem: str, *, timed_out: bool = False) -> str:
        self._engine.clock.deferred_writes.flush()  # The forecast depends on the last heartbeats.
        lines = [f"{self._target.display_name}: {self._condition.text} {problem}"]
        waiting = [obj for obj in objects if not self._condition.is_met(obj)]
        if not objects:
            lines.append(f"  last seen: {await self._describe_missing()}")
        for obj in waiting[:3]:
            lines += await self._diagnose(obj, named=len(objects) > 1)
        if len(waiting) > 3:
            lines.append(f"  and {len(waiting) - 3} more")
        lines += self._describe_local_programs({obj["metadata"]["uid"] for obj in objects})
        hints = self._iter_hints(waiting[:3], timed_out=timed_out) if objects else self._iter_missing_hints()
        if hint := next(hints, None):
            lines.append(f"  hint: {hint}")
        return "\n".join(lines)

    def _iter_hints(self, waiting: list[JsonObject], *, timed_out: bool) -> Iterator[str]:
        """Yield the hints that the awaited objects and their pods support, the most decisive first."""
        engine = self._engine
        resource_type = self._target.resource_type
        pods = [pod for obj in waiting for pod in self._list_pods(obj)]
        forecast = engine.loops.create_forecast()
        commands = engine.address.build_commands()
        advisor = PodAdvisor(engine.registry, engine.options, engine.scheduler, forecast, commands)
        if self._keyword != "delete":
            if timed_out and (outcome := self._describe_final_outcome(waiting, None)):
                hint = f"{outcome}, so more time is unlikely to help"
                failed_pull = advisor.explain_failed_pull(pods)
                yield f"{hint}; {failed_pull}" if failed_pull else hint
            for obj in waiting:
                yield from describe_missing_controller(engine.registry, resource_type.group_resource, obj)
                if self._target.resource == NODES:
                    yield from describe_missing_ready_report(obj, forecast, traits=self._traits)
        if forecast:
            nodes = [node.get_object() for node in map(self._find_node, waiting) if node]
            yield from forecast.explain_failures(nodes or forecast.list_nodes_of(pods), commands)
        if self._target.resource == NODES and self._keyword.lower() in _READY_CONDITIONS:
            for node in waiting:
                yield from (f"node {get_name(node)}: {text}" for text in describe_missing_ready_condition(node))
        # What keeps a pod from running does not explain why nobody has deleted it.
        suspects = list(filter(is_terminating, pods)) if self._keyword == "delete" else pods
        yield from advisor.iter_hints(suspects)
        yield from list_unused_rules(engine.runtime)
        if resource_type.custom and not engine.watchers(resource_type.group_resource):
            yield "; ".join(
                [f"no operator is watching {resource_type.plural}", *list_local_program_hints(engine.runtime)]
            )
        tasks = (pod for pod in pods if is_ready(pod) and pod["spec"].get("restartPolicy") != "Always")
        runtimes = (engine.runtime.pods.get(pod["metadata"]["uid"]) for pod in tasks)
        if timed_out and any(runtime and runtime.expects_exit() for runtime in runtimes):
            yield "a pod that is meant to finish is still running; to wait longer, pass a larger timeout"

    def _iter_missing_hints(self) -> Iterator[str]:
        """Yield the hints for a wait that has found no object, the most decisive first."""
        store = self._engine.registry.store
        resource_type, namespace, name = self._target
        everywhere = store.list(resource_type.group_resource) if resource_type.is_stored else ()
        matching = (item for item in everywhere if name in ("", item.name) and self._selector.matches(item.labels))
        if others := sorted({item.namespace for item in matching} - {namespace}):
            yield f'there is one in {format_noun_and_names("namespace", others)}; pass namespace="{others[0]}"'
        yield from list_unused_rules(self._engine.runtime)

    def _describe_local_programs(self, described: Collection[str]) -> Iterable[str]:
        """Yield the failures and logs of local programs, because a wait often depends on one of them."""
        runtime = self._engine.runtime
        pods = [pod for pod in list_local_pods(runtime) if pod["metadata"]["uid"] not in described]
        yield from format_pod_problems(self._engine.registry, self._engine.runtime, pods)
        yield from format_local_output(runtime)

    async def _describe_missing(self) -> str:
        """Say which names or labels exist instead of those that were wanted."""
        target = self._target
        listed = await self._client.list(target.resource, target.namespace)
        named = next((obj for obj in listed.items if get_name(obj) == target.name), None)
        if self._labels and named:
            labels = ",".join(f"{key}={value}" for key, value in sorted(get_labels(named).items()))
            found = f"{target.name} has {f'the labels {labels}' if labels else 'no labels'}"
        elif self._labels and listed.items and not target.name:
            requirements = parse_label_selector(self._labels).requirements
            wanted = {requirement.key: ",".join(requirement.values) for requirement in requirements}
            found = describe_label_values("object", [get_labels(obj) for obj in listed.items], wanted)
        else:
            found = (
                f"existing objects: {format_closest_names(target.name, list(map(get_name, listed.items))) or 'none'}"
            )
        with_labels = f" with labels {self._labels}" if self._labels else ""
        return f"no matching object{with_labels}; {found}"

    async def _diagnose(self, obj: JsonObject, *, named: bool) -> list[str]:
        prefix = f"{obj['metadata']['name']}: " if named else ""
        lines = [f"  last seen: {prefix}{self._condition.describe(obj)}"]
        if status := format_status(obj):
            lines.append(f"  status: {status}")
        lines += format_section("conditions", [format_condition(condition) for condition in get_conditions(obj)])
        pods = self._list_pods(obj)
        if self._target.resource in ROLLOUT_RESOURCES:
            from kube32_sim.features.why import workloads

            nodes = self._engine.registry.store.list(NODES.group_resource)
            problems = workloads.describe_problems(
                self._target.resource_type.kind,
                obj,
                pods,
                nodes,
                commands=self._engine.address.build_commands(),
                traits=self._traits,
            )
            lines += format_section("problems", problems)
        lines += format_pod_problems(self._engine.registry, self._engine.runtime, pods)
        lines += format_section("due next", self._describe_upcoming(obj, pods))
        # A ready pod does not hold up its workload, so its Events and skipped commands would only distract.
        suspects = [pod for pod in pods if self._target.resource not in ROLLOUT_RESOURCES or not is_ready(pod)]
        uids = {obj["metadata"]["uid"], *(pod["metadata"]["uid"] for pod in suspects)}
        related = [
            event
            for event in await list_events(self._engine, obj["metadata"].get("namespace", ""))
            if event.get("involvedObject", {}).get("uid") in uids or self._is_event_for(event, obj)
        ]
        lines += format_section(
            "events", [format_event(event) for event in related if not unsimulated.is_notice(event)], last=True
        )
        awaits_program = any(word in self._keyword for word in _PROGRAM_OUTCOMES)
        lines += describe_skipped_commands(
            suspects, self._engine.runtime, "\n".join(lines), is_suspect=lambda _: awaits_program
        )
        return lines

    def _describe_upcoming(self, obj: JsonObject, pods: list[JsonObject]) -> list[str]:
        """Return what is due next for an object and its pods."""
        forecast = self._engine.loops.create_forecast()
        if forecast is None:
            return []
        if node := self._find_node(obj):
            return forecast.describe(
                nodes=[node.get_object()], pods=list_pods(self._engine.registry.store, "Node", node)
            )
        jobs = [obj] if self._target.resource == JOBS else []
        return forecast.describe(nodes=forecast.list_nodes_of(pods), jobs=jobs, pods=pods)

    def _find_node(self, obj: JsonObject) -> StoredObject | None:
        """Return the stored Node if an awaited object is a node or its Lease."""
        resource = self._target.resource
        names_node = resource == NODES or (resource == LEASES and obj["metadata"]["namespace"] == LEASE_NAMESPACE)
        return self._engine.registry.store.get(NODES.group_resource, get_name(obj)) if names_node else None

    def _is_event_for(self, event: JsonObject, obj: JsonObject) -> bool:
        """Return whether an event refers to the object by kind and name. Node events do not carry the node's UID."""
        involved = event.get("involvedObject") or {}
        same_kind = involved.get("kind") == self._target.resource_type.kind
        return bool(same_kind and involved.get("name") == obj["metadata"]["name"])

    def _list_pods(self, obj: JsonObject) -> list[JsonObject]:
        """Return an awaited pod itself, or the pods that another object owns."""
        if self._target.resource == PODS:
            return [obj]
        store = self._engine.registry.store
        resource_type = self._target.resource_type
        stored = store.get(resource_type.group_resource, get_namespaced_name(obj)) if resource_type.is_stored else None
        dependents = list_dependents(store, stored) if stored else []
        return sorted(
            (item.get_object() for item in dependents if item.group_resource == PODS.group_resource), key=get_name
        )
