"""ClusterRole aggregation, following upstream's clusterrole-aggregation controller."""

from collections.abc import Sequence

import orjson

from kube32_sim.apimachinery.selectors import compile_label_selector
from kube32_sim.apimachinery.types import JsonObject


def aggregate_rules(role: JsonObject, cluster_roles: Sequence[JsonObject]) -> list[JsonObject]:
    """Return the deduplicated rules of the roles that `role` aggregates, ordered by selector and role name."""
    rules: dict[bytes, JsonObject] = {}
    sorted_roles = sorted(cluster_roles, key=lambda other: str(other["metadata"]["name"]))
    for selector in map(compile_label_selector, role["aggregationRule"].get("clusterRoleSelectors") or ()):
        for other in sorted_roles:
            metadata = other["metadata"]
            if metadata["name"] != role["metadata"]["name"] and selector.matches(metadata.get("labels") or {}):
                for rule in other.get("rules") or ():
                    rules.setdefault(orjson.dumps(rule, option=orjson.OPT_SORT_KEYS), rule)
    return list(rules.values())
