"""Test the controller table and `--controllers`."""

import re

import pytest

from kube32_sim import Cluster, ServeOptions
from kube32_sim.client import ENDPOINT_SLICES, ENDPOINTS, JOBS, SERVICES, VOLUMES
from kube32_sim.cluster.controller_table import CONTROLLERS, UNSIMULATED_CONTROLLERS
from kube32_sim.cluster.engine import Engine
from kube32_sim.cluster.profile import resolve_profile
from kube32_sim.cluster.python_api.operations import ClusterOperations
from kube32_sim.options import PROFILES, OptionError
from tests.support.objects import job, pod_template, service

EXPIRING_JOB = job("etl", pod_template("etl", restartPolicy="Never"), ttlSecondsAfterFinished=5)


def select(controllers: str, profile: str = "kubernetes") -> set[str]:
    return set(resolve_profile(ServeOptions(profile=profile, controllers=controllers)).controllers)


@pytest.mark.parametrize("profile", PROFILES)
def test_wildcard_enables_each_row_of_the_profile_once(profile: str) -> None:
    expected = [row.name for row in CONTROLLERS if row.is_present(ServeOptions(profile=profile).traits)]
    if profile == "kube32":  # Its scheduler allocates no devices.
        expected.remove("resourceclaim")
    assert sorted(select("*", profile)) == sorted(expected)


@pytest.mark.parametrize("profile", PROFILES)
def test_every_controller_can_be_disabled_by_its_name_and_aliases(profile: str) -> None:
    for row in CONTROLLERS:
        dependents = {other.name for other in CONTROLLERS if other.enabled == row.name}
        for name in (row.name, *row.aliases):
            assert select(f"*,-{name}", profile) == select("*", profile) - {row.name} - dependents


def test_controllers_of_kube_controller_manager_are_selected_independently() -> None:
    for row in CONTROLLERS:
        has_upstream_name = any(alias.endswith("-controller") for alias in row.aliases)
        assert not (has_upstream_name and isinstance(row.enabled, str)), row.name


def test_simulated_controllers_are_not_listed_as_unsimulated() -> None:
    unsimulated = {name for row in UNSIMULATED_CONTROLLERS for name in (row.name, *row.aliases)}
    assert not {name for row in CONTROLLERS for name in (row.name, *row.aliases)} & unsimulated


@pytest.mark.parametrize("controllers", ["none", "", "-job"])
def test_empty_selection_only_expires_events(controllers: str) -> None:
    assert select(controllers) == {"event-ttl", "node-fault"}


def test_list_enables_its_names_and_their_dependents() -> None:
    assert select("scheduler, job") - select("scheduler") == {"job"}
    assert select("scheduler,node-lifecycle") - select("scheduler") == {"node-lifecycle", "node-taint"}
    assert {"disruption", "resourcequota"} <= select("scheduler")
    assert "deployment" not in select("scheduler")


def test_enabling_takes_precedence_over_disabling() -> None:
    assert select("*,-job,job") == select("*,job,-job") == select("*")
    assert "taint-eviction" in select("*,-node-lifecycle,taint-eviction-controller")


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ({"controllers": "scheduler,jobs"}, 'invalid value "jobs" for --controllers: must be one of assumed-secrets, '),
        ({"controllers": "*,-jobs"}, 'did you mean "job"?'),
        (
            {"scheduler_profile": "kestrel", "controllers": "job"},
            "--scheduler-profile kestrel requires the scheduler, which --controllers disables",
        ),
    ],
)
def test_invalid_selection_is_rejected(options: dict[str, str], message: str) -> None:
    with pytest.raises(OptionError, match=re.escape(message)):
        Cluster(profile="kubernetes", **options)


async def test_enabling_an_unsimulated_controller_logs_a_warning(caplog: pytest.LogCaptureFixture) -> None:
    async with Engine(nodes=0, clock="virtual", controllers="*,-ttl,tokencleaner,cronjob"):
        assert caplog.messages == [
            "--controllers enables tokencleaner, which the kube32 profile does not simulate",
            "--controllers enables cronjob, which the kube32 profile does not simulate",
        ]


@pytest.mark.parametrize(
    ("profile", "controllers", "warns"),
    [("kube32", "*,-endpoints-controller", True), ("kube32", "none", False), ("kubernetes", "*,-endpoints", False)],
)
async def test_disabling_computed_endpoints_logs_a_warning(
    caplog: pytest.LogCaptureFixture, profile: str, controllers: str, warns: bool
) -> None:
    async with Engine(nodes=0, clock="virtual", profile=profile, controllers=controllers):
        assert ("the kube32 profile always computes Endpoints" in caplog.text) is warns


@pytest.mark.parametrize(("controllers", "jobs"), [("*", 0), ("*,-ttl-after-finished", 1)])
async def test_job_expiry_can_be_disabled_without_jobs(controllers: str, jobs: int) -> None:
    async with Engine(profile="kubernetes", clock="virtual", controllers=controllers) as cluster:
        await cluster.client.create(JOBS, "default", EXPIRING_JOB)
        await cluster.advance("1m")
        assert len(cluster.store.list(("batch", "jobs"))) == jobs


async def test_binder_starts_for_a_volume_without_any_claim() -> None:
    spec = {"capacity": {"storage": "1Gi"}, "accessModes": ["ReadWriteOnce"], "hostPath": {"path": "/data"}}
    async with Engine(profile="kubernetes", clock="virtual") as cluster:
        await cluster.client.create(VOLUMES, "", {"metadata": {"name": "disk"}, "spec": spec})
        await ClusterOperations(cluster).wait_for("pv/disk", "jsonpath={.status.phase}=Available", timeout="1s")


async def test_finished_job_expires_without_the_job_controller() -> None:
    async with Engine(profile="kubernetes", clock="virtual", controllers="*,-job") as cluster:
        await cluster.client.create(JOBS, "default", EXPIRING_JOB)
        now = cluster.clock.now_rfc3339()
        conditions = [
            {"type": name, "status": "True", "lastTransitionTime": now} for name in ("FailureTarget", "Failed")
        ]
        status = {"startTime": now, "conditions": conditions}
        await cluster.client.patch(JOBS, "default", "etl", {"status": status}, subresource="status")
        await ClusterOperations(cluster).wait_for("job/etl", "delete", timeout="6s")


@pytest.mark.parametrize(
    ("controllers", "has_endpoints", "has_slice"),
    [
        ("*", True, True),
        ("*,-endpoints", False, True),
        ("*,-endpointslice", True, False),
        ("*,-endpointslice-controller", True, False),
        ("endpointslice", False, True),
    ],
)
async def test_endpoints_and_slices_are_enabled_separately(
    controllers: str, has_endpoints: bool, has_slice: bool
) -> None:
    async with Engine(profile="kubernetes", nodes=0, clock="virtual", controllers=controllers) as cluster:
        await cluster.client.create(SERVICES, "kube-public", service("web", {"app": "web"}))
        await cluster.settle()
        assert len((await cluster.client.list(ENDPOINTS, "kube-public")).items) == has_endpoints
        assert len((await cluster.client.list(ENDPOINT_SLICES, "kube-public")).items) == has_slice
