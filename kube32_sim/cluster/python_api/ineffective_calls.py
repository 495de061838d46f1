"""Find the calls of a test that prove nothing: questions about unknown names, and unused behaviors and rules.

The calls are judged when the test ends, because it may ask about an object before it creates it.
"""

from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from itertools import islice
from typing import TYPE_CHECKING, Literal, NamedTuple

from kube32_sim.apimachinery.group_resources import (
    CONTAINER_BEHAVIORS,
    ENDPOINT_SLICES,
    ENDPOINTS,
    EVENTS,
    NAMESPACES,
    PODS,
    SERVICES,
)
from kube32_sim.apimachinery.output.terminal import format_noun_and_names, suggest
from kube32_sim.apis.sim.container_behaviors import ContainerBehavior, format_call, matches_container, matches_node
from kube32_sim.client.references import DEFAULT_NAMESPACE, Reference
from kube32_sim.cluster.engine import Engine
from kube32_sim.cluster.python_api.behaviors import suggest_image_pattern, suggest_selector
from kube32_sim.kubelet.runtime.interface import iter_containers

if TYPE_CHECKING:
    from kube32_sim.kubelet.runtime.local.rules import LocalRule

MAX_QUESTIONS = 10_000  # Without pytest, nothing ever collects them.
MAX_WARNINGS = 20  # about the questions of one test, because each searches all names for a similar one


class _Question(NamedTuple):
    """What a call has asked about. `namespace` is "" for all namespaces, and `target` is None for all objects."""

    namespace: str
    target: Reference | None


class IneffectiveCalls:
    """The calls of the current test that may turn out to prove nothing.

    Attributes:
        is_in_test_function: Returns whether the test itself is running. A fixture's behaviors and rules may stay
            unused.
    """

    def __init__(self, engine: Engine) -> None:
        self.is_in_test_function: Callable[[], bool] = lambda: False
        self._engine = engine
        self._questions: dict[str, _Question] = {}  # by the text of the call
        self._behaviors: dict[str, ContainerBehavior] = {}  # by name
        self._rules: list[LocalRule] = []

    @property
    def has_calls(self) -> bool:
        return bool(self._questions or self._behaviors or self._rules)

    def note_empty_answer(
        self, method: str, *args: str, namespace: str | None, target: Reference | None = None
    ) -> None:
        """Note a call that has found nothing. `method` and `args` are for the warning."""
        arguments = [f'"{arg}"' for arg in args] if any(args) else []
        default_namespace = None if method == "requests" else DEFAULT_NAMESPACE
        if namespace and namespace != default_namespace:
            arguments.append(f'namespace="{namespace}"')
        if len(self._questions) < MAX_QUESTIONS:
            self._questions[f"{method}({', '.join(arguments)})"] = _Question(str(namespace or ""), target)

    @contextmanager
    def track_behavior(self, name: str) -> Iterator[None]:
        """Expect the ContainerBehavior that the block stores to affect a container before the test ends."""
        if not self.is_in_test_function():
            yield
            return
        behaviors = self._engine.runtime.behaviors
        earlier = list(behaviors)
        self._behaviors.pop(name, None)
        behaviors.unused.add(name)  # A container may start before the block ends.
        yield
        for behavior in behaviors:
            if behavior.name == name and not self._changes_running_container(behavior, earlier):
                self._behaviors[name] = behavior

    def _changes_running_container(self, behavior: ContainerBehavior, earlier: list[ContainerBehavior]) -> bool:
        """Return whether a new behavior sets what a running container follows, or overrides one that did."""
        runtime = self._engine.runtime
        running = [(pod.pod, pod.get_container_spec(name)) for pod in runtime.pods.values() for name in pod.running]
        selected = [(pod, spec) for pod, spec in running if runtime.find_behavior(pod, spec) is behavior]
        followed = [each for each in (behavior, *earlier) if each.applies_while_running]
        return any(each.matches(pod, spec, runtime.get_node_labels(pod)) for each in followed for pod, spec in selected)

    def track_rule(self, rule: LocalRule) -> None:
        """Expect a new rule to apply to a container before the test ends. It replaces those with the same match."""
        self._rules = [each for each in self._rules if each.match != rule.match]
        # A helper that installs an operator may be called again, and then repeats the rule that the operator follows.
        attempts = (attempt for pod in self._engine.runtime.pods.values() for attempt in pod.record.attempts.values())
        if self.is_in_test_function() and not any(attempt.local_rule == rule for attempt in attempts):
            self._rules.append(rule)

    def pop_warnings(self) -> list[str]:
        """Describe the calls that have proved nothing, and forget all calls. The cluster may have stopped."""
        questions, self._questions = self._questions, {}
        behaviors, self._behaviors = self._behaviors, {}
        rules, self._rules = self._rules, []
        unknown = (
            f"{call} proves nothing: {problem}"
            for call, question in questions.items()
            if self._engine.history.log_names().is_complete and (problem := self._describe_unknown_name(question))
        )
        warnings = list(islice(unknown, MAX_WARNINGS))
        unused = [behavior for name, behavior in behaviors.items() if name in self._engine.runtime.behaviors.unused]
        if unused and not self._has_kubelet_process():
            warnings += [self._describe_unused(each.display_name, each.match, "behavior") for each in unused]
        programs = self._engine.runtime.local_programs
        for rule in rules:
            if programs is not None and rule in programs.unused_rules:
                warnings.append(self._describe_unused(format_call("run_locally", rule.match), rule.match, "rule"))
        return warnings

    def _describe_unknown_name(self, question: _Question) -> str | None:
        names = self._engine.history.log_names()
        namespace, target = question
        if target is None or not _is_recorded(target):
            return self._describe_unknown_namespace(namespace)
        resource_type, _, name = target
        resources = [resource_type.group_resource]
        computes_endpoints = self._engine.profile.traits.computes_endpoints
        if resource_type.group_resource in (ENDPOINTS, ENDPOINT_SLICES) and computes_endpoints:
            # These are named after their Service, and reach the store only when somebody reads them.
            resources.append(SERVICES)
        seen_in = {found for resource in resources for found in names.find_namespaces(resource, name)}
        if seen_in and namespace in ("", *seen_in):
            return None
        problem = f"the cluster has never had {resource_type.singular}/{name}"
        if others := sorted(seen_in):
            where = format_noun_and_names("namespace", others)
            return f'{problem} in namespace {namespace}, only in {where}; pass namespace="{others[0]}"'
        if resource_type.get_subresource(name):
            remedy = f'; for that subresource, select the requests for "{resource_type.plural}" by their .subresource'
        else:
            remedy = suggest(name, [known for resource in resources for known in names.list_names(resource)])
        remedy = remedy or f'; check the name, or ask about all "{resource_type.plural}"'
        return self._describe_unknown_namespace(namespace) or problem + remedy

    def _describe_unknown_namespace(self, namespace: str) -> str | None:
        names = self._engine.history.log_names()
        if not namespace or names.find_namespaces(NAMESPACES, namespace):
            return None
        remedy = suggest(namespace, names.list_names(NAMESPACES)) or "; check the name, or create the namespace"
        return f'the cluster has never had the namespace "{namespace}"{remedy}'

    def _has_kubelet_process(self) -> bool:
        """Return whether a client has watched the behaviors, as `kube32-sim kubelet` does to use them elsewhere."""
        requests = self._engine.history.log_requests().list_requests()
        return any((each.group, each.resource) == CONTAINER_BEHAVIORS and each.verb == "watch" for each in requests)

    def _describe_unused(self, subject: str, match: Mapping[str, str], noun: Literal["behavior", "rule"]) -> str:
        problem = f"{subject} affected no container"
        pods = [stored.get_object() for stored in self._engine.store.list(PODS)]
        containers = [(pod, spec) for pod in pods for spec, _ in iter_containers(pod)]
        selected = [pod for pod, spec in containers if matches_container(match, pod, spec)]
        if any(matches_node(match, pod, self._engine.runtime.get_node_labels(pod)) for pod in selected):
            return f"{problem}: those that it matches had already started, never started, or followed another {noun}"
        if selected:
            nodes = format_noun_and_names("node", sorted({pod["spec"]["nodeName"] for pod in selected}))
            return f"{problem}: it does not select {nodes}, where such containers run"
        if remedy := suggest_image_pattern(match, [spec.get("image", "") for _, spec in containers]):
            return f"{problem}: {remedy}"
        return f"{problem}: none that it matches started after the call{suggest_selector(match, containers)}"


def _is_recorded(target: Reference) -> bool:
    """Return whether a reference names an object of a type that the `NameLog` covers."""
    return bool(target.name) and target.resource_type.is_stored and target.resource_type.group_resource != EVENTS
