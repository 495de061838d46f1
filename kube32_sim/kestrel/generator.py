"""Generate the nodes and pods of bulk operations, and fingerprint their results.

The Kestrel contract fixes the random number generator, so workloads are reproducible on every platform.
"""

import hashlib
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from functools import cache, partial
from typing import Any

from kube32_sim.kestrel.models import NODE, ZONE, Labels, Node, PodSpec, Term, build_request
from kube32_sim.kestrel.specs import InvalidSpecError, require_int, require_str

_UINT64_MASK = 2**64 - 1
_SEED_MULTIPLIER = 2862933555777941757
_SEED_INCREMENT = 3037000493
_MULTIPLIER = 6364136223846793005
_INCREMENT = 1442695040888963407
# The topologies of a group's affinity and anti-affinity to itself. The groups take turns through these.
_TOPOLOGIES = (
    ((), ()),  # no constraint
    ((), (ZONE,)),  # at most one pod in a zone
    ((), (NODE,)),  # at most one pod on a node
    ((ZONE,), ()),  # all pods in one zone
)


@dataclass(frozen=True, slots=True)
class NodeParams:
    """Parameters of `bulk_nodes`. `cpu` is in millicores, `mem` in MiB; zones are assigned round-robin."""

    prefix: str
    count: int
    zones: int
    cpu: int
    mem: int


@dataclass(frozen=True, slots=True)
class PodParams:
    """Parameters of `bulk_submit`. `cpu` (millicores) and `mem` (MiB) are the maximum requests."""

    prefix: str
    count: int
    seed: int
    groups: int
    cpu: int
    mem: int
    priorities: tuple[int, ...]


def parse_node_params(value: Any) -> NodeParams:
    _validate_fields(value, {"count": 0, "zones": 1, "cpu": 1, "mem": 1})
    return NodeParams(**value)


def parse_pod_params(value: Any) -> PodParams:
    _validate_fields(value, {"count": 0, "seed": 0, "groups": 1, "cpu": 1, "mem": 1}, "priorities")
    priorities = value["priorities"]
    if type(priorities) is not list or not priorities or not all(type(priority) is int for priority in priorities):
        raise InvalidSpecError("priorities: must be a non-empty list of integers")
    return PodParams(**{**value, "priorities": tuple(priorities)})


def _validate_fields(value: Any, minimums: dict[str, int], *others: str) -> None:
    keys = ("prefix", *minimums, *others)
    if type(value) is not dict or value.keys() != set(keys):
        raise InvalidSpecError(f"spec: must be an object with exactly the keys {', '.join(keys)}")
    require_str(value["prefix"], "prefix", allow_empty=False)
    for name, minimum in minimums.items():
        require_int(value[name], name, minimum)


def generate_nodes(params: NodeParams) -> Iterator[Node]:
    capacity = (params.cpu, params.mem)
    for index in range(params.count):
        yield Node(f"{params.prefix}-{index}", f"zone-{index % params.zones}", {}, (), capacity, capacity)


def generate_pods(params: PodParams) -> Iterator[tuple[str, PodSpec]]:
    """Yield each pod's name and spec, drawing its group, CPU, memory and priority in that order."""
    draw = LcgRandom(params.seed).draw
    get_group_terms = cache(partial(_build_group_terms, params.prefix))
    for index in range(params.count):
        labels, affinity, anti = get_group_terms(draw(params.groups))
        amounts = (1 + draw(params.cpu), 1 + draw(params.mem))
        priority = params.priorities[draw(len(params.priorities))]
        yield f"{params.prefix}-{index}", PodSpec(build_request(amounts), priority, labels, affinity, anti)


class LcgRandom:
    """A 64-bit linear congruential generator that uses the upper 31 bits of its state."""

    def __init__(self, seed: int) -> None:
        self._state = (seed * _SEED_MULTIPLIER + _SEED_INCREMENT) & _UINT64_MASK

    def draw(self, below: int) -> int:
        self._state = (self._state * _MULTIPLIER + _INCREMENT) & _UINT64_MASK
        return (self._state >> 33) % below


def _build_group_terms(prefix: str, group: int) -> tuple[Labels, tuple[Term, ...], tuple[Term, ...]]:
    """Return a group's labels, affinity terms and anti-affinity terms."""
    labels = (("app", f"{prefix}-g{group}"),)
    affinity, anti_affinity = _TOPOLOGIES[group % len(_TOPOLOGIES)]
    return (
        labels,
        tuple(Term(labels, topology) for topology in affinity),
        tuple(Term(labels, topology) for topology in anti_affinity),
    )


def compute_fingerprint(values: Iterable[tuple[str, str]]) -> str:
    """Return the hex SHA-256 digest of the lines `<pod>=<value>`."""
    digest = hashlib.sha256()
    for pod, value in values:
        digest.update(f"{pod}={value}\n".encode("utf-8", "surrogatepass"))
    return digest.hexdigest()
