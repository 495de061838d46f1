"""Relate a cluster's size to the annotation that says how long kubelets may cache ConfigMaps and Secrets."""

from math import inf
from typing import NamedTuple

TTL_ANNOTATION = "node.alpha.kubernetes.io/ttl"


class Tier(NamedTuple):
    """The TTL of clusters within a range of sizes."""

    min_nodes: int
    max_nodes: float
    seconds: int


# The tiers overlap, so that a cluster whose size hovers around a limit does not keep updating all of its nodes.
TIERS = (Tier(0, 100, 0), Tier(90, 500, 15), Tier(450, 1000, 30), Tier(900, 2000, 60), Tier(1800, inf, 300))


def select_ttl(nodes: int) -> int:
    """Return the TTL in seconds of a cluster that has grown to this number of nodes."""
    return next(tier.seconds for tier in TIERS if nodes <= tier.max_nodes)


def has_sufficient_ttl(raw_node: bytes, nodes: int) -> bool:
    """Return whether a Node's JSON has the TTL of a cluster with at least this number of nodes."""
    return any(f'"{TTL_ANNOTATION}":"{tier.seconds}"'.encode() in raw_node for tier in TIERS if nodes <= tier.max_nodes)
