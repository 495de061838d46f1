"""Define the scheduling policies.

`KESTREL` schedules by CPU and memory, and supports taints, affinity and preemption. A caller can pass its own policy to
schedule by other resources, as the simulator does for kube32's boards.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field
from functools import cached_property
from types import MappingProxyType


@dataclass(frozen=True)
class SchedulingPolicy:
    """The resources and features that a scheduler considers.

    Attributes:
        fitted: Resources that must fit, in the order of the checks and of every `Amounts` tuple.
        scored: The two resources whose free percentages determine the score.
        defaults: Amounts to assume for resources that a pod does not request.
        scores_by_allocatable: Use `score.compute_percent_of_allocatable` instead of percentages of capacity.
    """

    name: str
    fitted: tuple[str, ...]
    scored: tuple[str, str]
    taints: bool = False
    affinity: bool = False
    preemption: bool = False
    defaults: Mapping[str, int] = field(default_factory=lambda: MappingProxyType({}))
    scores_by_allocatable: bool = False

    @cached_property
    def scored_indexes(self) -> tuple[int, int]:
        """The indexes of the scored resources in `fitted`."""
        first, second = self.scored
        return self.fitted.index(first), self.fitted.index(second)


KESTREL = SchedulingPolicy("kestrel", ("cpu", "mem"), ("cpu", "mem"), taints=True, affinity=True, preemption=True)
