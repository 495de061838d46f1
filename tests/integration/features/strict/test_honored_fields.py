"""Test that warnings about the fields that kube32 ignores follow the server's scheduler."""

import json
from pathlib import Path
from typing import Any

import pytest

from kube32_sim.cluster.engine import Engine
from kube32_sim.testing.hints import reword_hints
from tests.support.objects import deployment, named_pod, node, pod, pod_template
from tests.support.servers import CLONE
from tests.support.wire import request_once

NEWER = "use --firmware 0.2 for newer boards"
KESTREL = "use --profile kestrel to apply such scheduling rules"
KUBERNETES = "use --profile kubernetes to simulate Kubernetes"
APPS = "/apis/apps/v1/namespaces/default"
PODS = "/api/v1/namespaces/default/pods"
TERM = {"topologyKey": "kubernetes.io/hostname", "labelSelector": {"matchLabels": {"app": "a"}}}
REQUIRED = {"podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [TERM]}}
ZONE_TERM = {**TERM, "topologyKey": "topology.kubernetes.io/zone"}
BY_ZONE = {"podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [ZONE_TERM]}}
PREFERRED = {
    "podAffinity": {"preferredDuringSchedulingIgnoredDuringExecution": [{"weight": 1, "podAffinityTerm": TERM}]}
}
SPREAD = [{"maxSkew": 1, "topologyKey": "kubernetes.io/hostname", "whenUnsatisfiable": "DoNotSchedule"}]
DAEMONS = {"selector": {"matchLabels": {"app": "a"}}, "template": pod_template("a", affinity=REQUIRED)}
WRITES = {
    "required": (PODS, pod("p", spec={"affinity": REQUIRED})),
    "preferred": (PODS, pod("p", spec={"affinity": PREFERRED})),
    "zone": (PODS, pod("p", spec={"affinity": BY_ZONE})),
    "priority": (PODS, pod("p", spec={"priorityClassName": "system-node-critical"})),
    "gates": (PODS, pod("p", spec={"schedulingGates": [{"name": "a"}]})),
    "spread": (PODS, pod("p", spec={"topologySpreadConstraints": SPREAD})),
    "taint": ("/api/v1/nodes", node("a") | {"spec": {"taints": [{"key": "a", "effect": "NoSchedule"}]}}),
    "soft-taint": ("/api/v1/nodes", node("a") | {"spec": {"taints": [{"key": "a", "effect": "PreferNoSchedule"}]}}),
    "paused": (f"{APPS}/deployments", deployment("a", 0, paused=True, template=pod_template("a", affinity=REQUIRED))),
    "daemons": (f"{APPS}/daemonsets", {"metadata": {"name": "a"}, "spec": DAEMONS}),
    "rejected": ("/api/v1/namespaces/default/configmaps", {"metadata": {"generateName": "a-"}}),
    "policy": ("/apis/networking.k8s.io/v1/namespaces/default/networkpolicies", {"metadata": {"generateName": "a-"}}),
}


async def get_warning(write: str, **options: Any) -> str:
    """Return the text of the warning about real kube32 that a write gets, or ""."""
    async with Engine(clock="virtual", **options) as cluster:
        response = await request_once(cluster.port, "POST", *WRITES[write])
    assert response.status == 201, response
    return "".join(header.split('"')[1] for header in response.headers.get("warning", ()) if "real " in header)


@pytest.mark.parametrize(
    ("scheduler", "write"),
    [
        *(("kestrel", write) for write in ("required", "priority", "gates", "taint", "daemons")),
        *(("kubernetes", write) for write in ("required", "preferred", "spread", "soft-taint")),
    ],
)
async def test_honored_field_gets_no_warning(scheduler: str, write: str) -> None:
    assert await get_warning(write, scheduler_profile=scheduler) == ""


@pytest.mark.parametrize(
    ("scheduler", "write", "field"),
    [
        ("kube32", "preferred", "spec.affinity"),
        ("kube32", "soft-taint", "spec.taints"),
        ("kube32", "spread", "spec.topologySpreadConstraints"),
        ("kube32", "zone", "spec.affinity"),
        ("kestrel", "soft-taint", "spec.taints"),
        ("kestrel", "paused", "spec.paused"),
    ],
)
async def test_field_that_is_not_honored_gets_a_warning_with_advice(scheduler: str, write: str, field: str) -> None:
    warning = await get_warning(write, scheduler_profile=scheduler)
    assert warning == f"real kube32 before 0.2 ignores {field}; {NEWER}, or {KUBERNETES}"


@pytest.mark.parametrize(("write", "field"), [("required", "spec.affinity"), ("taint", "spec.taints")])
async def test_strict_mode_names_an_honored_field_and_advises_no_profile(write: str, field: str) -> None:
    warning = await get_warning(write, scheduler_profile="kestrel", strict=True)
    assert warning == f"real kube32 before 0.2 ignores {field}; {NEWER}"


@pytest.mark.parametrize(
    ("write", "field"),
    [
        ("required", "spec.affinity"),
        ("taint", "spec.taints"),
        ("daemons", "spec.template.spec.affinity"),
    ],
)
async def test_field_that_kestrel_honors_gets_advice_for_both_profiles(write: str, field: str) -> None:
    assert await get_warning(write) == f"real kube32 before 0.2 ignores {field}; {NEWER}, or {KESTREL}, or {KUBERNETES}"


async def test_field_that_every_firmware_ignores_gets_no_advice_for_another() -> None:
    assert await get_warning("priority") == f"real kube32 ignores spec.priorityClassName; {KESTREL}, or {KUBERNETES}"


async def test_kestrel_is_not_advised_if_it_ignores_one_of_the_fields() -> None:
    assert "kestrel" not in await get_warning("paused")


async def test_advice_for_kestrel_becomes_a_marker_under_pytest() -> None:
    assert 'use @pytest.mark.kube32(profile="kestrel") to' in reword_hints(await get_warning("taint"))


async def test_write_that_only_real_boards_reject_gets_no_advice() -> None:
    assert (await get_warning("rejected")).endswith("so real boards would reject this request")


def test_kestrel_preview_of_a_workload_does_not_warn_about_affinity(run_cli) -> None:
    result = run_cli("preview", "--profile", "kestrel", "--nodes", "2", "-f", CLONE / "examples/spread.yaml")
    assert result.exit_code == 0
    assert result.stderr == ""


def test_kestrel_preview_of_a_pod_does_not_warn_about_affinity(run_cli, tmp_path: Path) -> None:
    (tmp_path / "pod.json").write_text(json.dumps(named_pod("p", affinity=REQUIRED)))
    result = run_cli("preview", "--profile", "kestrel", "--nodes", "2", "-f", tmp_path / "pod.json")
    assert result.exit_code == 0
    assert result.stderr == ""


async def test_kind_that_no_profile_acts_on_gets_no_advice() -> None:
    warning = await get_warning("policy")
    assert "does not enforce them" in warning
    assert KUBERNETES not in warning
