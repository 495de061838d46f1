"""Run a list of Kestrel operations against a new, empty cluster."""

from collections.abc import Callable, Sequence
from contextlib import suppress
from decimal import Decimal
from typing import Any

from kube32_sim.kestrel import generator
from kube32_sim.kestrel.bindings import Pod
from kube32_sim.kestrel.cluster import Cluster
from kube32_sim.kestrel.generator import compute_fingerprint
from kube32_sim.kestrel.specs import InvalidSpecError, parse_node, parse_pod

ProgressCallback = Callable[[int], None]  # receives the number of steps completed since the last call
InvalidCallback = Callable[[int, str], None]  # receives the index of an invalid operation, and what is wrong with it

INVALID_ARGUMENTS = "error: invalid arguments"
UNKNOWN_OPERATION = "error: unknown operation"
INVALID_NODE = "error: invalid node spec"
INVALID_POD = "error: invalid pod spec"
NODE_EXISTS = "error: node exists"
POD_EXISTS = "error: pod exists"
NO_NODE = "error: no such node"
NO_POD = "error: no such pod"
UNSCHEDULABLE = "error: unschedulable"

MAX_BULK_NODES = 200_000
MAX_BULK_PODS = 1_000_000
MAX_PREFIX_CHARACTERS = 100_000_000  # in all the names of one bulk operation
PROGRESS_INTERVAL = 256  # pods between progress reports in a bulk operation


class OperationError(Exception):
    """An operation was rejected without changing anything. The message is returned as the operation's result."""


class InvalidOperationError(OperationError):
    """An operation is malformed. `problem` says how, because the contract fixes the result."""

    def __init__(self, result: str, problem: str) -> None:
        super().__init__(result)
        self.problem = problem


def run(
    operations: Sequence[Any], progress: ProgressCallback | None = None, *, on_invalid: InvalidCallback | None = None
) -> list[Any]:
    """Run a list of Kestrel scheduling operations, starting from a cluster with no nodes or pods.

    Args:
        operations: Decoded JSON lists of the form `[name, *arguments]`. They are not modified.
        progress: Called with the number of pods, nodes or other operations processed since the last call.
        on_invalid: Called with the index of each malformed operation, and a message that names the wrong field.

    Returns:
        One JSON value per operation. A failed operation changes nothing and returns a string ``error: ...``.
    """
    runner = OperationRunner(progress or (lambda done: None))
    results = []
    for index, operation in enumerate(operations):
        try:
            results.append(runner.perform(operation))
        except OperationError as error:
            results.append(str(error))
            if on_invalid is not None and isinstance(error, InvalidOperationError):
                on_invalid(index, error.problem)
    return results


def count_steps(operations: Sequence[Any]) -> int:
    """Return the expected total of the progress steps that `run` reports."""
    return sum(_count_operation_steps(operation) for operation in operations)


def _count_operation_steps(operation: Any) -> int:
    if isinstance(operation, list) and len(operation) == 2:
        with suppress(InvalidSpecError):
            if operation[0] == "bulk_nodes":
                return max(1, generator.parse_node_params(operation[1]).count)
            if operation[0] == "bulk_submit":
                return max(1, generator.parse_pod_params(operation[1]).count)
    return 1


class OperationRunner:
    """Executor of operations, with one method for each operation in the Kestrel contract."""

    def __init__(self, progress: ProgressCallback) -> None:
        self._cluster = Cluster()
        self._progress = progress

    def perform(self, operation: Any) -> Any:
        """Run one operation and return its result, or raise OperationError."""
        if not isinstance(operation, list) or not operation or not isinstance(operation[0], str):
            raise InvalidOperationError(
                INVALID_ARGUMENTS, 'must be a list that starts with a name, such as ["pending"]'
            )
        name, *arguments = operation
        if name not in OPERATIONS:
            raise InvalidOperationError(UNKNOWN_OPERATION, f"{name!r} is not one of {', '.join(OPERATIONS)}")
        method, arity = OPERATIONS[name]
        if len(arguments) != arity:
            problem = f"the number of arguments of {name} must be {arity}, not {len(arguments)}"
            raise InvalidOperationError(INVALID_ARGUMENTS, problem)
        if method not in BULK_OPERATIONS:
            self._progress(1)
        try:
            return method(self, *arguments)
        except InvalidSpecError as error:
            raise InvalidOperationError(INVALID_ARGUMENTS, str(error)) from None

    def add_node(self, name: Any, spec: Any) -> bool:
        _check_name(name)
        try:
            node = parse_node(name, spec)
        except InvalidSpecError as error:
            raise InvalidOperationError(INVALID_NODE, f"node {name!r}: {error}") from None
        if name in self._cluster.table.nodes:
            raise OperationError(NODE_EXISTS)
        self._cluster.add_node(node)
        return True

    def submit(self, name: Any, spec: Any) -> str:
        _check_name(name)
        try:
            parsed = parse_pod(spec)
        except InvalidSpecError as error:
            raise InvalidOperationError(INVALID_POD, f"pod {name!r}: {error}") from None
        if name in self._cluster.pods:
            raise OperationError(POD_EXISTS)
        outcome = self._cluster.submit(name, parsed)
        return outcome.node.name if outcome is not None else UNSCHEDULABLE

    def delete_pod(self, name: Any) -> bool:
        self._cluster.delete(self._get_pod(name))
        return True

    def retry_pending(self) -> list[list[str]]:
        return [list(placed) for placed in self._cluster.retry_pending()]

    def locate_pod(self, name: Any) -> str:
        node = self._get_pod(name).node
        return node.name if node is not None else "pending"

    def get_node_status(self, name: Any) -> dict[str, Any]:
        node = self._cluster.table.nodes.get(name) if isinstance(name, str) else None
        if node is None:
            raise OperationError(NO_NODE)
        cpu, mem = (capacity - free for capacity, free in zip(node.capacity, node.free, strict=True))
        return {"cpu_used": cpu, "mem_used": mem, "pods": sorted(self._cluster.get_pods_on_node(name))}

    def list_events(self, count: Any) -> list[str]:
        if type(count) is not int or count < 0:
            raise InvalidOperationError(INVALID_ARGUMENTS, "the number of events must be an integer of at least 0")
        log = self._cluster.log
        return log[max(0, len(log) - count) :]

    def list_pending(self) -> list[str]:
        return [pod.name for pod in self._cluster.list_pending()]

    def bulk_add_nodes(self, value: Any) -> int:
        try:
            params = generator.parse_node_params(value)
        except InvalidSpecError as error:
            raise InvalidOperationError(INVALID_ARGUMENTS, str(error)) from None
        if _has_name_conflict(params.prefix, params.count, self._cluster.table.nodes):
            raise OperationError(NODE_EXISTS)
        _check_bulk_size(params.prefix, params.count, MAX_BULK_NODES)
        for node in generator.generate_nodes(params):
            self._cluster.add_node(node)
        self._progress(max(1, params.count))
        return params.count

    def bulk_submit(self, value: Any) -> dict[str, Any]:
        params = generator.parse_pod_params(value)
        cluster = self._cluster
        if _has_name_conflict(params.prefix, params.count, cluster.pods):
            raise OperationError(POD_EXISTS)
        _check_bulk_size(params.prefix, params.count, MAX_BULK_PODS)
        evictions = cluster.evictions
        results = self._submit_all(params)
        bound = sum(result != UNSCHEDULABLE for _, result in results)
        return {
            "bound": bound,
            "unschedulable": params.count - bound,
            "evictions": cluster.evictions - evictions,
            "pending": len(cluster.list_pending()),
            "digest": compute_fingerprint(results),
            "final": compute_fingerprint(
                (name, "-" if result == UNSCHEDULABLE else self.locate_pod(name)) for name, result in results
            ),
        }

    def _submit_all(self, params: generator.PodParams) -> list[tuple[str, str]]:
        results = []
        for done, (name, spec) in enumerate(generator.generate_pods(params), 1):
            outcome = self._cluster.submit(name, spec)
            results.append((name, outcome.node.name if outcome is not None else UNSCHEDULABLE))
            if done % PROGRESS_INTERVAL == 0:
                self._progress(PROGRESS_INTERVAL)
        self._progress(params.count % PROGRESS_INTERVAL if params.count else 1)
        return results

    def _get_pod(self, name: Any) -> Pod:
        pod = self._cluster.pods.get(name) if isinstance(name, str) else None
        if pod is None:
            raise OperationError(NO_POD)
        return pod


BULK_OPERATIONS = (OperationRunner.bulk_add_nodes, OperationRunner.bulk_submit)
OPERATIONS: dict[str, tuple[Callable[..., Any], int]] = {
    "add_node": (OperationRunner.add_node, 2),
    "submit": (OperationRunner.submit, 2),
    "delete_pod": (OperationRunner.delete_pod, 1),
    "where": (OperationRunner.locate_pod, 1),
    "node_status": (OperationRunner.get_node_status, 1),
    "events": (OperationRunner.list_events, 1),
    "pending": (OperationRunner.list_pending, 0),
    "retry_pending": (OperationRunner.retry_pending, 0),
    "bulk_nodes": (OperationRunner.bulk_add_nodes, 1),
    "bulk_submit": (OperationRunner.bulk_submit, 1),
}
"""The method and the number of arguments of each operation, by operation name."""


def _check_name(name: Any) -> None:
    if not isinstance(name, str) or not name:
        raise InvalidOperationError(INVALID_ARGUMENTS, "name: must be a non-empty string")


def _check_bulk_size(prefix: str, count: int, limit: int) -> None:
    if count > limit:
        problem = f"count exceeds the limit of {limit}"
    elif count * len(prefix) > MAX_PREFIX_CHARACTERS:
        problem = f"count times the length of prefix exceeds the limit of {MAX_PREFIX_CHARACTERS}"
    else:
        return
    raise InvalidOperationError(f"error: {problem}", problem)


def _has_name_conflict(prefix: str, count: int, names: dict[str, Any]) -> bool:
    """Return whether `names` contains any of `<prefix>-0` to `<prefix>-<count - 1>`."""
    if count <= len(names):
        return any(f"{prefix}-{index}" in names for index in range(count))
    start = len(prefix) + 1
    # Unlike `int`, `Decimal` parses any number of digits.
    return any(
        name.startswith(f"{prefix}-") and _is_index(name[start:]) and Decimal(name[start:]) < count for name in names
    )


def _is_index(text: str) -> bool:
    """Return whether the text is a non-negative decimal integer without leading zeros."""
    return text.isascii() and text.isdigit() and (text == "0" or text[0] != "0")
