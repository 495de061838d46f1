"""Build the default RBAC roles and bindings from `bootstrap_roles.toml`."""

import tomllib
from collections.abc import Iterator, Mapping
from functools import cache
from pathlib import Path
from typing import Any, NamedTuple

from kube32_sim.apimachinery.mock_defenses.unmocked import read_real_file
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.rbac import GROUP
from kube32_sim.apis.rbac.aggregation import aggregate_rules

CONTROLLER_PREFIX = "system:controller:"
_AGGREGATE_PREFIX = "rbac.authorization.k8s.io/aggregate-to-"
_VERB_ALIASES = {
    "read": ("get", "list", "watch"),
    "write": ("create", "update", "patch", "delete", "deletecollection"),
    "modify": ("get", "list", "watch", "update", "patch"),
}
_EVENTS_RULE = "create,update,patch core,events.k8s.io events"
_SUBJECT_KINDS = {"user": "User", "group": "Group"}


class BootstrapObject(NamedTuple):
    """A role or binding to create at startup.

    `obj` has no `apiVersion` or `kind`. `namespace` is empty for a cluster-scoped object.
    """

    plural: str
    namespace: str
    obj: JsonObject


@cache
def load_bootstrap_objects() -> tuple[BootstrapObject, ...]:
    """Return the default roles and bindings in dependency order. The result is cached; do not modify it."""
    data = tomllib.loads(read_real_file(Path(__file__).with_name("bootstrap_roles.toml")).decode())
    controllers = {CONTROLLER_PREFIX + name: text for name, text in data["controllers"].items()}
    roles = [_build_role(name, "", text) for name, text in {**data["cluster-roles"], **controllers}.items()]
    for name, aggregate_to in data["aggregated"].items():
        roles.append(_build_aggregated_role(name, aggregate_to, roles))
    objects = [BootstrapObject("clusterroles", "", role) for role in roles]
    accounts = {CONTROLLER_PREFIX + name: f"account:{name}" for name in data["controllers"]}
    for name, subjects in {**data["cluster-bindings"], **accounts}.items():
        objects.append(
            BootstrapObject("clusterrolebindings", "", _build_binding(name, "", "ClusterRole", name, subjects))
        )
    return (*objects, *_build_namespaced_objects(data))


def _build_namespaced_objects(data: Mapping[str, Any]) -> Iterator[BootstrapObject]:
    for namespace, roles in data["roles"].items():
        for name, text in roles.items():
            yield BootstrapObject("roles", namespace, _build_role(name, namespace, text))
    for namespace, bindings in data["bindings"].items():
        for name, subjects in bindings.items():
            role = name if name in data["roles"][namespace] else name.removeprefix("system::")
            yield BootstrapObject("rolebindings", namespace, _build_binding(name, namespace, "Role", role, subjects))


def _build_metadata(name: str, namespace: str) -> JsonObject:
    metadata: JsonObject = {
        "name": name,
        "labels": {"kubernetes.io/bootstrapping": "rbac-defaults"},
        "annotations": {"rbac.authorization.kubernetes.io/autoupdate": "true"},
    }
    return {**metadata, "namespace": namespace} if namespace else metadata


def _build_role(name: str, namespace: str, text: str) -> JsonObject:
    metadata = _build_metadata(name, namespace)
    if name.startswith("system:aggregate-to-"):
        metadata["labels"][_AGGREGATE_PREFIX + name.rpartition("-")[2]] = "true"
    return {"metadata": metadata, "rules": [_parse_rule(line) for line in text.strip().splitlines()]}


def _build_aggregated_role(name: str, aggregate_to: str, roles: list[JsonObject]) -> JsonObject:
    metadata = _build_metadata(name, "")
    if aggregate_to:
        metadata["labels"][_AGGREGATE_PREFIX + aggregate_to] = "true"
    selectors = [{"matchLabels": {_AGGREGATE_PREFIX + name: "true"}}]
    role: JsonObject = {"metadata": metadata, "aggregationRule": {"clusterRoleSelectors": selectors}}
    return {**role, "rules": aggregate_rules(role, roles)}


def _parse_rule(line: str) -> JsonObject:
    """Parse a rule line from `bootstrap_roles.toml` into a PolicyRule. As in upstream, the rule's lists are sorted."""
    words = (_EVENTS_RULE if line == "events" else line).split()
    verbs = sorted({verb for word in words[0].split(",") for verb in _VERB_ALIASES.get(word, (word,))})
    if words[1] == "urls":
        return {"nonResourceURLs": sorted(words[2].split(",")), "verbs": verbs}
    groups = sorted("" if group == "core" else group for group in words[1].split(","))
    rule: JsonObject = {"apiGroups": groups, "resources": sorted(words[2].split(",")), "verbs": verbs}
    if len(words) > 3:
        rule["resourceNames"] = sorted(words[3].split(","))
    return rule


def _build_binding(name: str, namespace: str, kind: str, role: str, subjects: str) -> JsonObject:
    binding: JsonObject = {
        "metadata": _build_metadata(name, namespace),
        "roleRef": {"apiGroup": GROUP, "kind": kind, "name": role},
    }
    if subjects:
        binding["subjects"] = [_parse_subject(word) for word in subjects.split()]
    return binding


def _parse_subject(word: str) -> JsonObject:
    kind, _, name = word.partition(":")
    if kind == "account":
        return {"kind": "ServiceAccount", "name": name, "namespace": "kube-system"}
    return {"apiGroup": GROUP, "kind": _SUBJECT_KINDS[kind], "name": name}
