"""Format the scheduler's amounts for previews and explanations."""

from functools import lru_cache

from kube32_sim.apimachinery import quantity
from kube32_sim.kubelet.node.objects import format_amount
from kube32_sim.scheduler.kestrel.translation.resources import NANOS_PER_UNIT


@lru_cache(maxsize=4096)
def format_quantity(resource: str, amount: int) -> str:
    """Format an amount (millicores for CPU, otherwise whole units) as a Kubernetes quantity."""
    if resource == "cpu":
        return quantity.from_nanos(amount * NANOS_PER_UNIT["cpu"], quantity.DECIMAL_SI).text
    return format_amount(resource, amount)
