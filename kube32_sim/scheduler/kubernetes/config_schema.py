"""Check the field names and types of a KubeSchedulerConfiguration, which kube-scheduler decodes strictly.

A schema is a type, a list with the schema of its items, or a dict with the schemas of an object's fields.
"""

from typing import Any

EXTENSION_POINTS = (
    *("preEnqueue", "queueSort", "preFilter", "filter", "postFilter", "preScore", "score"),
    *("reserve", "permit", "preBind", "bind", "postBind"),
)
API_VERSION = "kubescheduler.config.k8s.io/v1"
_TYPE_NAMES = {
    dict: "an object",
    list: "a list",
    str: "a string",
    int: "an integer",
    float: "a number",
    bool: "true or false",
}

_TYPE_META = {"apiVersion": str, "kind": str}
_WEIGHTED_NAMES = [{"name": str, "weight": int}]
_PLUGIN_SET = {"enabled": _WEIGHTED_NAMES, "disabled": _WEIGHTED_NAMES}
_SHAPE = [{"utilization": int, "score": int}]
_REQUIREMENTS = [{"key": str, "operator": str, "values": [str]}]
_NODE_TERM = {"matchExpressions": _REQUIREMENTS, "matchFields": _REQUIREMENTS}

CONFIGURATION = {
    **_TYPE_META,
    "parallelism": int,
    "leaderElection": {
        "leaderElect": bool,
        "leaseDuration": str,
        "renewDeadline": str,
        "retryPeriod": str,
        "resourceLock": str,
        "resourceName": str,
        "resourceNamespace": str,
    },
    "clientConnection": {"kubeconfig": str, "acceptContentTypes": str, "contentType": str, "qps": float, "burst": int},
    "enableProfiling": bool,
    "enableContentionProfiling": bool,
    "delayCacheUntilActive": bool,
    "percentageOfNodesToScore": int,
    "podInitialBackoffSeconds": int,
    "podMaxBackoffSeconds": int,
    "extenders": [dict],
    "profiles": [
        {
            "schedulerName": str,
            "percentageOfNodesToScore": int,
            "plugins": dict.fromkeys(("multiPoint", *EXTENSION_POINTS), _PLUGIN_SET),
            "pluginConfig": [{"name": str, "args": dict}],
        }
    ],
}

PLUGIN_ARGS: dict[str, dict[str, Any]] = {
    "DefaultPreemption": {"minCandidateNodesPercentage": int, "minCandidateNodesAbsolute": int},
    "DynamicResources": {"filterTimeout": str},
    "InterPodAffinity": {"hardPodAffinityWeight": int, "ignorePreferredTermsOfExistingPods": bool},
    "NodeAffinity": {
        "addedAffinity": {
            "requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": [_NODE_TERM]},
            "preferredDuringSchedulingIgnoredDuringExecution": [{"weight": int, "preference": _NODE_TERM}],
        }
    },
    "NodeResourcesBalancedAllocation": {"resources": _WEIGHTED_NAMES},
    "NodeResourcesFit": {
        "ignoredResources": [str],
        "ignoredResourceGroups": [str],
        "scoringStrategy": {"type": str, "resources": _WEIGHTED_NAMES, "requestedToCapacityRatio": {"shape": _SHAPE}},
    },
    "PodTopologySpread": {
        "defaultingType": str,
        "defaultConstraints": [
            {
                "maxSkew": int,
                "topologyKey": str,
                "whenUnsatisfiable": str,
                "minDomains": int,
                "nodeAffinityPolicy": str,
                "nodeTaintsPolicy": str,
            }
        ],
    },
    "VolumeBinding": {"bindTimeoutSeconds": int, "shape": _SHAPE},
}


class ConfigError(ValueError):
    """A field of a KubeSchedulerConfiguration is invalid or unsupported."""

    def __init__(self, path: str, reason: str) -> None:
        super().__init__(f"{path}: {reason}")


def decode(value: Any, schema: Any, path: str = "") -> Any:
    """Return a copy of `value` without its null fields. Raise ConfigError unless it matches `schema`."""
    expected = schema if isinstance(schema, type) else type(schema)
    actual: type = type(value)
    if actual is not expected and (actual, expected) != (int, float):
        raise ConfigError(path, f"must be {_TYPE_NAMES[expected]}")
    if isinstance(schema, list):
        return [decode(item, schema[0], f"{path}[{index}]") for index, item in enumerate(value)]
    if not isinstance(schema, dict):
        return value
    decoded = {}
    for name, item in value.items():
        field_path = f"{path}.{name}" if path else name
        if name not in schema:
            raise ConfigError(field_path, f"unknown field; valid fields: {', '.join(schema)}")
        if item is not None:
            decoded[name] = decode(item, schema[name], field_path)
    return decoded


def decode_plugin_args(plugin: str, args: Any, path: str) -> Any:
    """Return the decoded arguments of a plugin, without their apiVersion and kind."""
    decoded = decode(args, PLUGIN_ARGS.get(plugin, {}) | _TYPE_META, path)
    for name, expected in (("apiVersion", API_VERSION), ("kind", f"{plugin}Args")):
        if decoded.pop(name, expected) != expected:
            raise ConfigError(f"{path}.{name}", f"must be {expected}")
    return decoded


def check_range(value: int, lowest: int, highest: int, path: str) -> int:
    """Return `value`, or raise ConfigError if it is outside an inclusive range."""
    if not lowest <= value <= highest:
        raise ConfigError(path, f"must be between {lowest} and {highest}, not {value}")
    return value
