"""Generate reproducible random operation sequences from a preset and a seed.

Most presets use small, crowded clusters to force preemption. The `rows` presets exercise the vectorized code.
"""

import json
import random
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any

Operations = list[Any]

DEFAULT_WEIGHTS = {
    "submit": 60,
    "delete_pod": 14,
    "retry_pending": 8,
    "where": 4,
    "node_status": 3,
    "events": 3,
    "pending": 3,
    "add_node": 3,
    "bulk_nodes": 1,
    "bulk_submit": 2,
}
PRIORITIES = (0, 0, 0, 1, 2, 5, -1)
HUGE_PRIORITIES = (0, 2**53, 2**53 + 1, 2**63 - 1, 2**63, 2**63 + 1, -(2**63), -(2**63) - 1, 10**30, -(10**30))
SCALES = (2**31, 2**46, 2**53, 2**56, 2**57, 2**60, 2**62, 2**63, 10**30)
"""Multipliers that bring amounts, or 100 times their value, near the limits of floats and machine integers."""

ODD_STEMS = ("p", "P", "n-", "p-0", "", "é", "\uffff", "\U0001f600", "\ud83d", "p\0", "p ", "p\n", "-", "pending")
ODD_VALUES = (None, True, False, 0, 1, -1, 1.0, 0.5, "", "x", [], {}, [[]], [{}], {"key": 1}, 10**30, "Exists", "zone")
EVERYTHING = 10**6
MAX_BULK_COUNT = 80  # upper limit for a mutated `count`


@dataclass(frozen=True)
class Preset:
    """Generator settings. Ranges are inclusive, and float fields are probabilities."""

    name: str
    operations: tuple[int, int] = (25, 60)
    nodes: tuple[int, int] = (1, 6)
    row: tuple[int, int] = (0, 0)  # additional nodes, which are identical half of the time
    zones: tuple[int, int] = (1, 3)
    capacity: tuple[int, int] = (3, 10)
    request: tuple[int, int] = (1, 5)
    priorities: tuple[int, ...] = PRIORITIES
    affinity: float = 0.15
    anti: float = 0.15
    static: float = 0.2
    never: float = 0.08
    zero: float = 0.1
    odd: float = 0.03
    odd_names: float = 0.0
    huge: bool = False
    templates: int = 0  # number of distinct pod specs, or 0 for no limit
    bulk: int = 6  # maximum count of a bulk operation
    weights: dict[str, int] = field(default_factory=lambda: DEFAULT_WEIGHTS)


ALL_PRESETS = (
    Preset("mixed", odd_names=0.2),
    Preset("preemption", nodes=(1, 4), capacity=(6, 12), static=0.05, affinity=0.0, anti=0.0, odd=0.0),
    Preset("affinity", nodes=(2, 8), zones=(1, 4), capacity=(6, 14), affinity=0.4, anti=0.35, static=0.0, odd=0.0),
    Preset("repelled", nodes=(1, 5), capacity=(4, 9), request=(0, 3), affinity=0.3, anti=0.4, static=0.05, odd=0.0),
    Preset(
        "stacks", nodes=(1, 3), capacity=(9, 20), request=(1, 9), priorities=tuple(range(-1, 6)), bulk=12, static=0.0
    ),
    Preset("lonely", nodes=(1, 3), zones=(1, 3), capacity=(4, 9), affinity=0.6, anti=0.1, static=0.0, odd=0.0),
    Preset("ties", nodes=(3, 8), capacity=(6, 6), request=(1, 2), anti=0.3, static=0.0, odd=0.0, odd_names=0.9),
    Preset("static", static=0.7, affinity=0.05, anti=0.05),
    Preset("odd", operations=(20, 50), odd=0.4, odd_names=0.5, huge=True),
    Preset("huge", huge=True, priorities=HUGE_PRIORITIES, odd=0.0, static=0.05),
    Preset(
        "equal",
        operations=(60, 150),
        nodes=(2, 5),
        capacity=(6, 16),
        templates=5,
        priorities=(0, 0, 1, 2),
        static=0.05,
        anti=0.2,
        never=0.0,
        odd=0.0,
        weights={**DEFAULT_WEIGHTS, "delete_pod": 35, "retry_pending": 12, "bulk_submit": 0},
    ),
    Preset(
        "rows",
        operations=(15, 40),
        nodes=(0, 2),
        row=(30, 80),
        zones=(2, 5),
        capacity=(2, 5),
        odd=0.0,
        bulk=60,
        weights={**DEFAULT_WEIGHTS, "bulk_submit": 12, "bulk_nodes": 0},
    ),
    Preset(
        "wide-rows",
        operations=(50, 100),
        nodes=(0, 2),
        row=(20, 40),
        zones=(2, 5),
        capacity=(1, 3),
        request=(1, 3),
        affinity=0.1,
        anti=0.1,
        zero=0.02,
        odd=0.0,
        huge=True,
        priorities=HUGE_PRIORITIES,
        weights={**DEFAULT_WEIGHTS, "bulk_nodes": 0},
    ),
)
PRESETS = {preset.name: preset for preset in ALL_PRESETS}


def sequence(preset: str, seed: int) -> Operations:
    """Generate a sequence that ends by querying the entire cluster state."""
    return SequenceGenerator(PRESETS[preset], random.Random(f"{preset}:{seed}")).sequence()


class SequenceGenerator:
    """Generator of one sequence. It tracks the names that it has used, but not the results."""

    def __init__(self, preset: Preset, rng: random.Random) -> None:
        self.preset = preset
        self.rng = rng
        self.growing = preset.huge and self.random_bool(0.3)
        self.scale = rng.choice(SCALES) if preset.huge and not self.growing else 1
        self.zones = [f"zone-{i}" for i in range(rng.randint(*preset.zones))]
        self.nodes: list[str] = []
        self.pods: list[str] = []
        self.templates = [self.pod_spec() for _ in range(preset.templates)]

    def sequence(self) -> Operations:
        operations: Operations = [self.add_node() for _ in range(self.rng.randint(*self.preset.nodes))]
        operations += self.row(self.rng.randint(*self.preset.row))
        weights = self.preset.weights
        for kind in self.rng.choices(
            list(weights), list(weights.values()), k=self.rng.randint(*self.preset.operations)
        ):
            operation = getattr(self, kind)()
            operations.append(self.mutate_operation(operation) if self.random_bool(self.preset.odd) else operation)
        return [*operations, *self.final_queries()]

    def final_queries(self) -> Operations:
        status = [["node_status", name] for name in dict.fromkeys(self.nodes)]
        return [["pending"], ["retry_pending"], ["pending"], *status, ["events", EVERYTHING]]

    # Operations

    def submit(self) -> list[Any]:
        name = self.rng.choice(self.pods) if self.pods and self.random_bool(0.1) else self.name("p", len(self.pods))
        self.pods.append(name)
        return ["submit", name, self.rng.choice(self.templates) if self.templates else self.pod_spec()]

    def add_node(self) -> list[Any]:
        name = self.rng.choice(self.nodes) if self.nodes and self.random_bool(0.05) else self.name("n", len(self.nodes))
        self.nodes.append(name)
        return ["add_node", name, self.node_spec()]

    def delete_pod(self) -> list[Any]:
        return ["delete_pod", self.some_pod()]

    def where(self) -> list[Any]:
        return ["where", self.some_pod()]

    def node_status(self) -> list[Any]:
        return ["node_status", self.rng.choice([*self.nodes, "nowhere"])]

    def events(self) -> list[Any]:
        return ["events", self.rng.choice((0, 1, 2, 5, EVERYTHING))]

    def pending(self) -> list[Any]:
        return ["pending"]

    def retry_pending(self) -> list[Any]:
        return ["retry_pending"]

    def row(self, count: int) -> Operations:
        identical = self.random_bool(0.5)
        return [self.bulk_nodes(count)] if identical else [self.add_node() for _ in range(count)]

    def bulk_nodes(self, count: int | None = None) -> list[Any]:
        prefix = f"n{self.rng.choice(('', '-a', '-b'))}"
        params = {
            "prefix": prefix,
            "count": self.rng.randint(0, self.preset.bulk) if count is None else count,
            "zones": self.rng.randint(*self.preset.zones),
            "cpu": self.amount(self.preset.capacity, minimum=1),
            "mem": self.amount(self.preset.capacity, minimum=1),
        }
        self.nodes += [f"{prefix}-{i}" for i in range(params["count"])]
        return ["bulk_nodes", params]

    def bulk_submit(self) -> list[Any]:
        prefix = f"b{self.rng.randrange(4)}"
        params = {
            "prefix": prefix,
            "count": self.rng.randint(0, self.preset.bulk),
            "seed": self.rng.choice((0, self.rng.randrange(1000), self.rng.randrange(2**70))),
            "groups": self.rng.choice((1, 2, 3, 4, 8, 8, 2**70)),
            "cpu": self.amount(self.preset.request, minimum=1),
            "mem": self.amount(self.preset.request, minimum=1),
            "priorities": [self.rng.choice(self.preset.priorities) for _ in range(self.rng.randint(1, 3))],
        }
        self.pods += [f"{prefix}-{i}" for i in range(params["count"])]
        return ["bulk_submit", params]

    # Specs

    def node_spec(self) -> dict[str, Any]:
        spec: dict[str, Any] = {
            "cpu": self.amount(self.preset.capacity, minimum=1),
            "mem": self.amount(self.preset.capacity, minimum=1),
            "zone": self.rng.choice(self.zones),
        }
        if self.random_bool(self.preset.static):
            spec["labels"] = self.node_labels()
        if self.random_bool(self.preset.static):
            spec["taints"] = [self.taint() for _ in range(self.rng.randint(0, 2))]
        return spec

    def pod_spec(self) -> dict[str, Any]:
        rng = self.rng
        requests = {"cpu": self.request(), "mem": self.request()}
        spec: dict[str, Any] = {"requests": requests}
        if self.random_bool(0.7):
            spec["priority"] = rng.choice(self.preset.priorities)
        if self.random_bool(0.8):
            spec["labels"] = self.pod_labels()
        if self.random_bool(0.1):
            spec["limits"] = {key: requests[key] + rng.randint(0, 9) for key in ("cpu", "mem") if self.random_bool(0.7)}
        if self.random_bool(self.preset.static / 2):
            spec["selector"] = self.node_labels()
        if self.random_bool(self.preset.static):
            spec["tolerations"] = [self.toleration() for _ in range(rng.randint(0, 3))]
        affinity = self.affinity()
        if affinity:
            spec["affinity"] = affinity
        if self.random_bool(self.preset.never):
            spec["preemption"] = "Never"
        elif self.random_bool(0.1):
            spec["preemption"] = "PreemptLowerPriority"
        return spec

    def affinity(self) -> dict[str, Any]:
        probabilities = {"pod_affinity": self.preset.affinity, "pod_anti_affinity": self.preset.anti}
        return {
            kind: [self.term() for _ in range(self.rng.choice((0, 1, 1, 1, 1, 2)))]
            for kind, probability in probabilities.items()
            if self.random_bool(probability)
        }

    def term(self) -> dict[str, Any]:
        match = {} if self.random_bool(0.03) else self.pod_labels() or {"app": "x"}
        return {"match": match, "topology": self.rng.choice(("node", "zone"))}

    def pod_labels(self) -> dict[str, str]:
        return self.rng.choice(
            ({"app": "x"}, {"app": "y"}, {"app": "x", "tier": "back"}, {"app": "y", "tier": ""}, {"tier": "back"}, {})
        )

    def node_labels(self) -> dict[str, str]:
        return self.rng.choice(({"disk": "ssd"}, {"disk": "ssd", "rack": "1"}, {"disk": ""}, {"zone": "zone-0"}, {}))

    def taint(self) -> dict[str, str]:
        taint = {"key": self.rng.choice(("hw", "team")), "effect": self.rng.choice(("NoSchedule", "NoExecute"))}
        if self.random_bool(0.5):
            taint["value"] = self.rng.choice(("", "gpu"))
        return taint

    def toleration(self) -> dict[str, str]:
        toleration: dict[str, str] = {}
        if self.random_bool(0.5):
            toleration["operator"] = self.rng.choice(("Exists", "Exists", "Equal"))
        exists = toleration.get("operator") == "Exists"
        if not exists or self.random_bool(0.6):
            toleration["key"] = self.rng.choice(("hw", "team", "hw") if not exists else ("", "hw", "team"))
        if self.random_bool(0.4):
            toleration["value"] = "" if exists else self.rng.choice(("", "gpu"))
        if self.random_bool(0.4):
            toleration["effect"] = self.rng.choice(("", "NoSchedule", "NoExecute"))
        return toleration

    # Values

    def random_bool(self, probability: float) -> bool:
        return self.rng.random() < probability

    def request(self) -> int:
        return 0 if self.random_bool(self.preset.zero) else self.amount(self.preset.request, minimum=0)

    def amount(self, limits: tuple[int, int], minimum: int) -> int:
        """Return a scaled random amount. Huge amounts are sometimes off by one, to test exact and near fits."""
        scale = self.rng.choice(SCALES) if self.growing and self.random_bool(0.05) else self.scale
        amount = self.rng.randint(*limits) * scale
        return max(minimum, amount + self.rng.choice((0, 0, 0, 1, -1)) if scale > 1 else amount)

    def name(self, stem: str, number: int) -> str:
        """Return a name without zero padding, so that p10 sorts before p9."""
        if self.random_bool(self.preset.odd_names):
            stem = self.rng.choice(ODD_STEMS)
            return self.rng.choice((f"{stem}{number}", f"{number}{stem}", stem or f"{number}"))
        return f"{stem}{number}"

    def some_pod(self) -> str:
        return self.rng.choice(self.pods) if self.pods else "p0"

    # Mutations

    def mutate_operation(self, operation: list[Any]) -> Any:
        """Mutate an operation so that it is invalid or unusual, keeping bulk counts small."""
        mutated = self.mutate(operation)
        if isinstance(mutated, list) and str(mutated[:1]).startswith("['bulk"):
            for params in mutated[1:]:
                if isinstance(params, dict) and isinstance(params.get("count"), int):
                    params["count"] = min(params["count"], MAX_BULK_COUNT)
        return mutated

    def mutate(self, value: Any) -> Any:
        """Return a copy with one element replaced, removed or added."""
        if not isinstance(value, dict | list) or not value or self.random_bool(0.1):
            return self.odd_value()
        copy = json.loads(json.dumps(value))
        key = self.rng.choice(list(copy) if isinstance(copy, dict) else range(len(copy)))
        if self.random_bool(0.15):
            del copy[key]
        elif self.random_bool(0.15):
            self.add_to(copy)
        else:
            copy[key] = self.mutate(copy[key])
        return copy

    def add_to(self, value: dict[str, Any] | list[Any]) -> None:
        if isinstance(value, dict):
            value[self.rng.choice(("key", "value", "cpu", "labels", "limits", "count"))] = self.odd_value()
        else:
            value.append(self.odd_value())

    def odd_value(self) -> Any:
        return json.loads(json.dumps(self.rng.choice(ODD_VALUES)))


def shrink(operations: Operations, fails: Callable[[Operations], bool]) -> Operations:
    """Remove as many operations as possible while the sequence still fails."""
    size = len(operations) // 2
    while size:
        start = 0
        while start < len(operations):
            rest = operations[:start] + operations[start + size :]
            if fails(rest):
                operations = rest
            else:
                start += size
        size //= 2
    return operations
