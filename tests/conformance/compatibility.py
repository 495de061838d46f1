"""Generate docs/reference/compatibility.md from the resource table and the conformance results."""

from __future__ import annotations

import json
import re
import tomllib
from collections.abc import Iterable, Mapping, Sequence

from kube32_controllers.kube32.endpoints import COMPUTED_RESOURCES

from kube32_sim.apimachinery.resources import ResourceType
from kube32_sim.apis.builtin import build_builtin_table
from kube32_sim.apis.metrics import NODE_METRICS, POD_METRICS
from kube32_sim.apis.unreconciled_kinds import UNRECONCILED_KINDS, get_creation_warnings
from kube32_sim.cluster.profile import resolve_profile
from kube32_sim.options import ServeOptions
from kube32_sim.version import KUBE32_VERSION, KUBERNETES_MINOR, KUBERNETES_RELEASE
from tests.conformance.evaluation import KNOWN_GAPS, Score, all_cases, scores
from tests.conformance.kubectl_player import RELEASE
from tests.conformance.reconciled_kinds import DATA, RECONCILED, STORED_ONLY, VIRTUAL, Key
from tests.conformance.unsupported import UNSUPPORTED_REQUESTS
from tests.support import programs
from tests.support.documents import markdown_table
from tests.support.servers import CLONE

PACKAGED_CLIENTS = ("kubernetes", "kubernetes-asyncio", "kr8s", "lightkube", "kopf", "@kubernetes/client-node")


def get_release(version: str) -> str:
    """Return the major and minor part of a version, such as `1.34` for `v1.34.3`."""
    return ".".join(version.removeprefix("v").split(".")[:2])


def version_table() -> str:
    rows = {
        KUBERNETES_RELEASE: "The API that the simulator serves, and the source of the scored conformance cases",
        get_release(KUBE32_VERSION): "What kube32 claims to be. Boards report it, and so does a `--strict` server.",
        get_release(programs.KUBE_APISERVER.version): (
            "The real control plane that our tests and benchmarks run, because conda-forge has no newer one. "
            "The scheduler and controllers of the `kubernetes` profile are compared with it."
        ),
        ", ".join(f"1.{minor}" for minor in programs.KUBECTL): "The tested releases of kubectl. `exec` needs 1.31.",
        f"1.{KUBERNETES_MINOR + 1}": "Not served. See [how to move to it](../contributing/maintenance.md).",
    }
    return "| Version | What it is |\n| --- | --- |\n" + "".join(f"| {key} | {text} |\n" for key, text in rows.items())


def describe_score() -> str:
    total = Score()
    for score in scores().values():
        total += score
    return f"{total.passed} of {total.cases} cases pass, and {total.matching} of {total.steps} steps match."


def gap_table(*, is_scored: bool) -> str:
    """Return the known gaps of the cases that count toward the score, or those of the recordings of older releases."""
    scored = {case_id for case_id, case in all_cases().items() if "release" not in case}
    rows = [
        [case_id, ", ".join(gap["steps"]), gap["reason"]]
        for case_id, gap in sorted(KNOWN_GAPS.items())
        if (case_id in scored) == is_scored
    ]
    return markdown_table(["Case", "Step", "Reason"], rows)


def client_table() -> str:
    rows = [
        ["kubectl", ", ".join(f"1.{minor}" for minor in programs.KUBECTL)],
        ["Helm", ", ".join(helm.version for helm in programs.HELM.values())],
        *([f"`{name}`", _required_versions()[name]] for name in PACKAGED_CLIENTS),
    ]
    return markdown_table(["Client", "Versions"], rows)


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


def served_table() -> str:
    resources: dict[str, list[str]] = {}
    for resource_type in (*build_builtin_table().list_resource_types(), NODE_METRICS, POD_METRICS):
        resources.setdefault(resource_type.api_version, []).append(_format_resource(resource_type))
    return markdown_table(["API version", "Resources"], ([key, ", ".join(names)] for key, names in resources.items()))


def _format_resource(resource_type: ResourceType) -> str:
    verbs = (
        "get, list, watch" if resource_type.group_resource in COMPUTED_RESOURCES else _format_verbs(resource_type.verbs)
    )
    subresources = ", ".join(f"`/{subresource.name}`" for subresource in resource_type.subresources)
    details = "; ".join(filter(None, (verbs, subresources)))
    return f"`{resource_type.plural}`" + (f" ({details})" if details else "")


def _format_verbs(verbs: tuple[str, ...]) -> str:
    missing = {"create", "delete", "deletecollection", "get", "list", "patch", "update", "watch"} - set(verbs)
    if not missing:
        return ""
    return f"all except {', '.join(missing)}" if len(missing) == 1 else ", ".join(verbs)


def description_table(facts: Mapping[Key, str], columns: Sequence[str]) -> str:
    """Render a table that groups resources with the same description."""
    kinds: dict[str, list[str]] = {}
    for (_, plural), fact in facts.items():
        kinds.setdefault(fact, []).append(f"`{plural}`")
    return markdown_table(columns, ([", ".join(names), fact] for fact, names in kinds.items()))


def format_resources(keys: Iterable[Key]) -> str:
    return ", ".join(f"`{plural}`" for _, plural in keys)


def render_compatibility() -> str:
    unsupported = markdown_table(
        ["Request", "Status code"], ([case.description, case.status] for case in UNSUPPORTED_REQUESTS)
    )
    implemented_in = {
        key: "Neither profile"
        if get_creation_warnings(key, {"metadata": {}}, resolve_profile(ServeOptions(profile="kubernetes")).controllers)
        else "The `kubernetes` profile only; see [Workloads](workloads.md) and [Volumes](volumes.md)"
        for key in UNRECONCILED_KINDS
    }
    return f"""\
# API compatibility

This page shows which clients, resources and requests work with the simulator. It is generated from the code and the
test suite. For behavior that differs, see [Differences from Kubernetes](differences.md).

## Kubernetes versions

{version_table()}
## Comparison with a real API server

We recorded how a real Kubernetes {KUBERNETES_RELEASE} API server answers a set of HTTP requests and kubectl 1.{RELEASE}
commands. That server was built with OpenShift's patches, and ran without controllers and without ServiceAccount
admission. Requests that it answered with a 500 were left out of the recording. The cases are our own, not the CNCF
conformance suite.

We replay their steps against `serve --profile kubernetes --controllers none`, and compare the answers. The results
therefore describe the `kubernetes` profile. The default profile follows kube32's source.

### Cases outside the test suite

On version 1.0.0, we replayed 145 cases that were recorded in this way from Kubernetes 1.36, and are not in the test
suite. This was a one-time run, which CI does not repeat.

| Cases | Result |
| --- | --- |
| 133 | Matched |
| 9 | Differed in wording or in a minor field |
| 3 | Got another status code |

### Cases in the test suite

The simulator was written to pass these cases. They detect regressions, but their score does not show how often it
agrees with Kubernetes on other requests.

{describe_score()} The exceptions are:

{gap_table(is_scored=True)}
### What the recordings can and cannot show

The tests also replay about 3,200 answers about individual objects, and further cases, that we recorded from
Kubernetes 1.34. They show that the simulator still gives those answers. They cannot show how often it agrees with
Kubernetes, because we first recorded them selectively: we dropped about 130 answers that differed from ours, mostly in
wording, and 41 cases keep only their matching steps. The dropped answers are lost, so there are differences that no
page lists. None of these recordings counts toward the numbers above.

The recorders now keep every answer. One that differs is listed here, and its test fails once the simulator agrees:

{gap_table(is_scored=False)}
## Kubernetes' own tests

We ran two of Kubernetes' own suites on version 1.0.0rc2, under the `kubernetes` profile. These were one-time runs,
which CI does not repeat. They are not a certification.

Kubernetes 1.36 has 446 conformance specs. The simulator runs no images, so some of the specs need help:

| Specs | Result |
| --- | --- |
| 278 | Passed without help |
| 81 | Passed with [scripts](containers.md#containerbehavior) in place of the test image |
| 24 | Passed with that image's program [running locally](../how-to/operators.md) |
| 63 | Failed on an earlier version, and were not run again. Of these, 41 need a pod network or a proxy. |

In kubectl's `test/cmd` suite, the simulator passed 89 of the 91 groups that passed on a real control plane.

## Tested clients

{client_table()}
The JavaScript client is tested on Node.js {programs.NODE.version}.

## Real projects

We ran the unchanged test suites of four projects on version 0.3.0, with [`--kube32-cluster`](../how-to/kind.md) and the
`kubernetes` profile. These were one-time runs, which CI does not repeat. KubeSpawner, ClusterSecret and lightkube 0.21
gave the same results on version 1.0.0rc2.

| Suite | Passed | What was added |
| --- | --- | --- |
| KubeSpawner 7.1.0 | 207 of 207 | Answers to `exec` |
| ClusterSecret, conformance | 10 of 10 | A rule that runs the operator locally, and a fixture for `helm install` |
| lightkube, end-to-end | 22 of 22 | An answer to `exec`, and a pod in `kube-system` |
| kr8s 0.20.15 | 272 of 295 | The same, TLS, and a plugin that keeps pytest-kind from creating a cluster |

Of the 23 kr8s tests that did not pass, nine needed port forwarding, which that run lacked. Its port-forwarding tests
pass with a behavior for nginx. Another ten need kind's credentials, and pass if you use
[`--kube32-kind`](../how-to/kind.md) instead.

## Served resources

The simulator serves all generally available Kubernetes resources. In the table, parentheses show a resource's
subresources. If a resource supports only some verbs, those are shown too.

The table describes the default profile. Under `--profile kubernetes`, Endpoints and EndpointSlices are writable, and
`kube32.io/v1` is not served.

{served_table()}
## Resources with behavior

{description_table(RECONCILED | VIRTUAL, ["Resource", "Behavior"])}
`metrics.k8s.io` reports the [simulated usage](containers.md#resource-usage) of nodes and pods.

These resources hold plain data and need no controller: {format_resources(DATA)}.

## Stored-only resources

Under the default profile, you can create the following resources, but no controller acts on them. For example, a
StatefulSet gets no pods. The server warns you when you create such an object.

{description_table(implemented_in, ["Resource", "Implemented by"])}
Ingresses route no traffic, but the default profile does [publish an address](profiles.md#api-rules) in their status.

The following resources have little or no effect in either profile, and the server does not warn you about that:

{description_table(STORED_ONLY, ["Resource", "Limitation"])}
## Unsupported requests

{unsupported}"""
