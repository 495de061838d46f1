"""Compute node scores and break ties. All arithmetic uses integers and rounds down."""

from typing import Any


def compute_percent(free: Any, capacity: Any) -> Any:
    """Return `free` as a floored percentage of a positive capacity, for integers or arrays."""
    return free * 100 // capacity


def compute_mean(first: Any, second: Any) -> Any:
    """Return the floored mean of two integers or arrays."""
    return (first + second) // 2


def compute_percent_or_zero(free: int, capacity: int) -> int:
    """Return `free` as a floored percentage of `capacity`, or 0 if the capacity is not positive.

    `free` is the amount left after binding. It is negative if an unchecked resource is overcommitted.
    """
    share: int = compute_percent(free, capacity) if capacity > 0 else 0
    return share


def compute_percent_of_allocatable(free: int, allocatable: int) -> int:
    """Return `free` as a floored percentage of `allocatable`, as kube32 computes it.

    The result is never negative, and is 100 if nothing is allocatable.
    """
    if allocatable <= 0:
        return 100
    return free * 100 // allocatable if free > 0 else 0


def build_rank_key(name: str, score: int) -> tuple[int, str]:
    """Return a sort key that orders nodes by highest score, then by name."""
    return (-score, name)
