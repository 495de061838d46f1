"""Limit the cost and the work of evaluating CEL expressions.

Cost is upstream's measure. It ignores some expensive operations, such as building the result of `replace` or comparing
nested lists, so those are limited separately as work. Building one list element is one unit of work.
"""

from contextvars import ContextVar
from dataclasses import dataclass

from kube32_sim.apimachinery.util.offload import report_work

EXPRESSION_COST_LIMIT = 1_000_000
TOTAL_COST_LIMIT = 10_000_000  # per custom resource or policy binding
MATCH_CONDITIONS_COST_LIMIT = 2_500_000
OPERATION_WORK_LIMIT = 4_000_000
TOTAL_WORK_LIMIT = 32_000_000
CHARACTERS_PER_UNIT = 8
UNITS_PER_VISIT = 4
OUT_OF_BUDGET_MSG = "validation failed due to running out of cost budget, no further validation rules will be run"


class LimitExceededError(Exception):
    """An expression exceeded a limit. Unlike other errors, this is not absorbed by `||`, `&&`, `all` or `exists`."""


@dataclass(slots=True)
class EvaluationBudget:
    """The remaining cost and work of a group of expressions. The caller checks `is_exhausted` after each one."""

    cost: int = TOTAL_COST_LIMIT
    work: int = TOTAL_WORK_LIMIT

    @property
    def is_exhausted(self) -> bool:
        return self.cost < 0


CURRENT_BUDGET: ContextVar[EvaluationBudget] = ContextVar("cel_budget")


def charge_work(elements: int = 0, characters: int = 0, *, visits: int = 0) -> None:
    """Deduct the work of an upcoming operation from the current budget.

    `elements` and `characters` measure the data to be built, and `visits` counts the existing values to be examined.
    Raise `LimitExceededError` if the data exceeds `OPERATION_WORK_LIMIT` or the budget has too little work left.
    """
    budget = CURRENT_BUDGET.get()
    units = elements + characters // CHARACTERS_PER_UNIT
    if units > OPERATION_WORK_LIMIT:
        raise LimitExceededError
    units += visits * UNITS_PER_VISIT
    if units > budget.work:
        raise LimitExceededError
    budget.work -= units
    report_work(units)
