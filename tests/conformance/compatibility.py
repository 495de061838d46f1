"""Generate the tables of docs/reference/differences.md from the resource table and the conformance results."""

import json
import re
import tomllib
from collections.abc import Mapping

from kube32_sim.apimachinery.group_resources import CLAIMS
from kube32_sim.apimachinery.resources import ResourceType
from kube32_sim.apis.unreconciled_kinds import UNRECONCILED_KINDS, get_creation_warnings
from kube32_sim.cluster.registry_factory import build_admission_config
from kube32_sim.options import ServeOptions
from tests.conformance.evaluation import KNOWN_GAPS, Score, scores
from tests.conformance.reconciled_kinds import STORED_ONLY, Key
from tests.conformance.unsupported import UNSUPPORTED_REQUESTS
from tests.support import programs
from tests.support.servers import CLONE

PACKAGED_CLIENTS = ("kubernetes", "kubernetes-asyncio", "kr8s", "lightkube", "kopf", "@kubernetes/client-node")


def describe_score() -> str:
    total = Score()
    for score in scores().values():
        total += score
    return f"{total.passed} of {total.cases} cases pass, and {total.matching} of {total.steps} steps match."


def list_clients() -> list[list[str]]:
    return [
        ["kubectl", ", ".join(f"1.{minor}" for minor in programs.KUBECTL)],
        ["Helm", ", ".join(helm.version for helm in programs.HELM.values())],
        *([f"`{name}`", _required_versions()[name]] for name in PACKAGED_CLIENTS),
    ]


def _required_versions() -> Mapping[str, str]:
    """Return the required versions of the Python and npm dependencies."""
    pyproject = tomllib.loads((CLONE / "pyproject.toml").read_text(encoding="utf-8"))
    requirements = pyproject["project"]["dependencies"] + pyproject["dependency-groups"]["dev"]
    matches = (re.fullmatch(r"([\w-]+)>=([\d.]+)(,<.*)?", requirement) for requirement in requirements)
    newer = {match[1]: match[2] if match[3] else f"{match[2]} and newer" for match in matches if match}
    packages = json.loads((programs.NODE_PROJECT / "package.json").read_text(encoding="utf-8"))
    return newer | packages["dependencies"]


def key_of(resource_type: ResourceType) -> Key:
    return resource_type.group_resource if resource_type.is_stored else (resource_type.group, resource_type.plural)


def group_resources(facts: Mapping[Key, str]) -> list[list[str]]:
    """Return a row for each description, with the resources that have it."""
    kinds: dict[str, list[str]] = {}
    for (_, plural), fact in facts.items():
        kinds.setdefault(fact, []).append(f"`{plural}`")
    return [[", ".join(names), fact] for fact, names in kinds.items()]


def is_implemented(key: Key, options: ServeOptions) -> bool:
    config = build_admission_config(options)
    is_local_claim = key == CLAIMS and config.binds_local_claims
    return is_local_claim or not get_creation_warnings(key, {"metadata": {}}, config.controllers)


def describe_implementations(key: Key) -> str:
    if not is_implemented(key, ServeOptions(profile="kubernetes")):
        return "Neither profile"
    if is_implemented(key, ServeOptions(firmware="0.2")):
        return "`kubernetes`, and `--firmware 0.2`, which gives no warning"
    return "`kubernetes` only"


def list_compatibility_tables() -> dict[tuple[str, str], list[list[str]]]:
    """Return the rows of each table, by its header."""
    implemented_by = {key: describe_implementations(key) for key in UNRECONCILED_KINDS}
    return {
        ("Resource", "Implemented by"): group_resources(implemented_by),
        ("Resource", "Limitation"): group_resources(STORED_ONLY),
        ("Request", "Status code"): [[case.description, str(case.status)] for case in UNSUPPORTED_REQUESTS],
        ("Client", "Versions"): list_clients(),
        ("Case", "Difference"): [[case_id, gap["reason"]] for case_id, gap in sorted(KNOWN_GAPS.items())],
    }
