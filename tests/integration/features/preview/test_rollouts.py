"""Test previews of changes to existing workloads, and of quotas."""

from collections import Counter

import pytest

from kube32_sim.client import DEPLOYMENTS, PODS, Resource
from kube32_sim.cluster.engine import Engine
from kube32_sim.features.preview.source.reading import read_cluster
from tests.integration.features.preview import exports
from tests.integration.features.preview.helpers import (
    WEB,
    machine,
    nodes_of,
    preview,
    quota,
    requesting,
    status_of,
    web,
)
from tests.support import objects
from tests.support.objects import container, with_kind

MACHINES = [machine(name) for name in "abc"]
SURGE = {"rollingUpdate": {"maxSurge": 1, "maxUnavailable": 0}}


def app(replicas, cpu="3", image="v1", kind="Deployment", memory="16Ki", **spec):
    obj = web(replicas, containers=[container(image=image, resources={"requests": {"cpu": cpu, "memory": memory}})])
    if replicas is None:
        del obj["spec"]["replicas"]
    return {**obj, "kind": kind, "spec": obj["spec"] | spec}


def rolling(**limits):
    return {"rollingUpdate": limits}


def running(obj):
    """Build three machines that each run a pod of the workload, with the hash of another implementation."""
    kind, name = ("ReplicaSet", "web-abc") if obj["kind"] == "Deployment" else (obj["kind"], "web")
    owner = {"apiVersion": obj["apiVersion"], "kind": kind, "name": name, "uid": "1", "controller": True}
    fields = {"labels": {"app": "web", "pod-template-hash": "abc"}, "ownerReferences": [owner]}
    specs = [{**obj["spec"]["template"]["spec"], "nodeName": node} for node in "abc"]
    pods = [
        objects.pod(f"web-{index}", spec=spec, status={"phase": "Running"}, **fields)
        for index, spec in enumerate(specs)
    ]
    return [*MACHINES, *(with_kind("Pod", pod) for pod in pods)]


@pytest.mark.parametrize("profile", ["kubernetes", pytest.param("kestrel", marks=pytest.mark.slow)])
@pytest.mark.parametrize(
    ("cpu", "new", "nodes", "deleted", "stuck", "exit_code"),
    [
        ("3", app(3), [], 0, False, 0),
        ("1", app(4, "1"), ["a"], 0, False, 0),
        ("3", app(4), [None], 0, False, 1),
        ("3", app(0), [], 3, False, 0),
        ("3", app(3, image="v2"), [None], 0, True, 1),
        ("3", app(3, image="v2", paused=True), [], 0, False, 0),
        ("3", app(3, image="v2", strategy=rolling(maxUnavailable=1)), [*"abc"], 3, False, 0),
        ("3", app(3, "5", strategy={"type": "Recreate"}), [None] * 3, 3, False, 1),
        ("3", app(3, image="v2", kind="ReplicaSet"), [], 0, False, 0),
        ("3", app(2, image="v2", kind="StatefulSet"), [*"ba"], 3, False, 0),
        ("3", app(5, kind="StatefulSet"), [None], 0, False, 1),
        ("3", app(3, "5", kind="StatefulSet"), [None], 1, True, 1),
        ("3", app(3, "2", kind="StatefulSet", updateStrategy=rolling(partition=2)), ["c"], 1, False, 0),
        ("3", app(None, "2", kind="DaemonSet", updateStrategy={"type": "OnDelete"}), [], 0, False, 0),
        ("3", app(None, "2", kind="DaemonSet", updateStrategy=SURGE), [None], 0, True, 1),
        ("1", app(None, kind="DaemonSet", updateStrategy=SURGE), [*"abc"], 3, False, 0),
    ],
)
def test_update_respects_rollout_strategy(preview_files, profile, cpu, new, nodes, deleted, stuck, exit_code):
    result = preview_files(running(app(3, cpu, kind=new["kind"])), [new], "--profile", profile)
    (workload,) = status_of(result)["workloads"]
    assert nodes_of(status_of(result)) == nodes
    assert len(workload["deleted"]) == deleted
    assert workload["stuck"] == stuck
    assert result.exit_code == exit_code
    assert ("would be stuck" in result.stderr) == stuck


@pytest.mark.sample(5)
@pytest.mark.parametrize("profile", ["kube32", "kubernetes"])
@pytest.mark.parametrize(
    ("old", "new", "limit"),
    [
        (app(3), app(3), 9),
        (app(3), app(None), 9),
        (app(3, "1"), app(4, "1"), 9),
        (app(3, "1"), app(6, "1"), 4),
        (app(4, "1"), app(2, "1"), 9),
        (app(3, memory="200Ki"), app(3, image="v2", memory="200Ki"), 9),
        (app(3, "1"), app(3, "1", "v2"), 3),
        (app(4, "1"), app(4, "1", "v2"), 9),
        (app(4, "1"), app(4, memory="1Ti"), 9),
        (app(None, kind="DaemonSet"), app(None, image="v2", kind="DaemonSet"), 9),
        (app(None, kind="DaemonSet"), app(None, memory="1Ti", kind="DaemonSet"), 9),
    ],
)
async def test_preview_of_update_agrees_with_controllers(profile, old, new, limit):
    await compare_with_controllers(profile, old, new, limit)


@pytest.mark.slow
@pytest.mark.parametrize("policy", ["OrderedReady", "Parallel"])
@pytest.mark.parametrize(
    ("replicas", "changes"),
    [
        (2, {"image": "v2"}),
        (5, {}),
        (3, {"memory": "1Ti"}),
        (3, {"image": "v2", "updateStrategy": rolling(partition=2)}),
    ],
)
async def test_preview_of_stateful_set_agrees_with_controllers(policy, replicas, changes):
    spec = {"kind": "StatefulSet", "podManagementPolicy": policy, "volumeClaimTemplates": [objects.claim_manifest("d")]}
    await compare_with_controllers("kubernetes", app(3, **spec), app(replicas, **spec, **changes), 9)


async def compare_with_controllers(profile, old, new, limit):
    upstream, resource = profile == "kubernetes", Resource("apps", "v1", f"{old['kind'].lower()}s")
    async with Engine(profile=profile, nodes=3, board="linux" if upstream else "esp32-s3", clock="virtual") as cluster:
        await cluster.client.create(Resource("", "v1", "resourcequotas"), "default", quota(pods=str(limit)))
        await cluster.client.create(resource, "default", old)
        await cluster.advance(10)
        status, state = await preview(cluster, objects=[new]), await read_cluster(cluster.access)
        await cluster.client.patch(resource, "default", "web", new)
        await cluster.advance(60)
        after = {pod["metadata"]["uid"]: pod for pod in (await cluster.client.list(PODS, "default")).items}
    before = {pod["metadata"]["uid"] for pod in state.pods}
    assert status["workloads"][0]["kept"] == sorted(after[uid]["metadata"]["name"] for uid in before & after.keys())
    created = [item for item in status["placements"] if "exceeded quota" not in item["message"]]
    assert Counter(bool(item["node"]) for item in created) == Counter(
        after[uid]["status"]["phase"] == "Running" for uid in after.keys() - before
    )


@pytest.mark.slow
@pytest.mark.parametrize("profile", ["kube32", "kestrel", "kubernetes"])
def test_quota_limits_new_pods_and_capacity(preview_files, profile):
    result = preview_files(MACHINES, [quota(cpu="1"), app(4, "500m")], "--profile", profile)
    assert result.exit_code == 1
    assert list(map(bool, nodes_of(status_of(result)))) == [True, True, False, False]
    message = status_of(result)["placements"][2]["message"]
    assert "exceeded quota: q, requested: cpu=500m, used: cpu=1, limited: cpu=1" in message
    status = status_of(preview_files([*MACHINES, quota(cpu="1")], [app(1, "500m")], "--profile", profile, "--how-many"))
    assert status["capacity"]["rounds"] == 2


def test_removed_field_is_detected_from_the_workload(preview_files):
    old = app(3)
    old["spec"]["template"]["spec"]["hostname"] = "h"
    assert status_of(preview_files([*running(old), old], [app(3)]))["workloads"][0]["stuck"]


def test_unchanged_pod_and_existing_job_cause_no_placements(preview_files):
    job = exports.job("j")
    result = preview_files(
        [*MACHINES, job, objects.pod_manifest(nodeName="b")], [objects.pod_manifest(), job], output="table"
    )
    assert result.exit_code == 0
    assert result.stdout == "Pod/p: 1 kept, 0 placed, 0 deleted\nJob/j: 1 kept, 0 placed, 0 deleted\n"


def test_pod_waits_for_later_pod_that_it_has_affinity_to(preview_files):
    follower = objects.pod_manifest(affinity={"podAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [WEB]}})
    assert nodes_of(status_of(preview_files(MACHINES, [follower, app(1)]))) == ["a", "a"]


@pytest.mark.slow
def test_survive_and_explain_options_account_for_workload_update(preview_files):
    existing = running(app(3))
    assert status_of(preview_files(existing, [app(2)], "--survive", "node"))["survival"]["survives"]
    assert not status_of(preview_files(existing, [app(3)], "--survive", "node"))["survival"]["survives"]
    assert not status_of(preview_files(existing, [app(3, "2")], "--explain", "web-3"))["fits"]
    result = preview_files(existing, [app(3, "2", strategy={"type": "Recreate"})], "--explain", "web-3")
    assert status_of(result)["fits"]


async def test_scaling_up_with_new_template_fills_free_capacity_with_old_pods():
    async with Engine(profile="kubernetes", nodes=3, clock="virtual") as cluster:
        await cluster.client.create(DEPLOYMENTS, "default", app(2))
        await cluster.advance(10)
        status = await preview(cluster, objects=[app(3, image="v2")])
        await cluster.client.patch(DEPLOYMENTS, "default", "web", app(3, image="v2"))
        await cluster.advance(60)
        pods = (await cluster.client.list(PODS, "default")).items
    assert [pod["spec"].get("nodeName") for pod in pods if pod["spec"]["containers"][0]["image"] == "v2"] == [None]
    assert nodes_of(status) == [None]
    assert status["workloads"][0]["stuck"] is True


@pytest.mark.parametrize("profile", ["kubernetes", "kestrel"])
def test_scaling_up_with_new_template_completes_if_capacity_suffices(preview_files, profile):
    result = preview_files(running(app(3, "1")), [app(5, "1", "v2")], "--profile", profile)
    assert result.exit_code == 0, result.stderr
    assert len(nodes_of(status_of(result))) == 5, result.stderr
    assert status_of(result)["workloads"][0]["kept"] == [], result.stderr


def test_changed_selector_is_rejected(failing_preview):
    old = app(1, selector={"matchLabels": {"app": "old"}})
    old["spec"]["template"]["metadata"]["labels"] = {"app": "old"}
    assert "field is immutable" in failing_preview([*MACHINES, old], [app(1)])


def test_existing_hook_job_runs_again(preview_files):
    job = exports.job("j", hook="pre-upgrade")
    assert nodes_of(status_of(preview_files([*MACHINES, job], [job]))) == ["a"]


def test_quota_status_counts_if_the_file_has_no_pods(preview_files):
    used = quota(cpu="2") | {"status": {"used": {"cpu": "1"}}}
    assert nodes_of(status_of(preview_files([*MACHINES, used], [app(2, "1")]))) == ["a", None]


def test_pod_security_label_of_existing_namespace_denies_pods(preview_files):
    plain = objects.manifest("Namespace", "default")
    labeled = plain | {"metadata": {"name": "default", "labels": {"pod-security.kubernetes.io/enforce": "baseline"}}}
    assert preview_files([*MACHINES, labeled], [web(1)]).exit_code == 0
    result = preview_files([*MACHINES, labeled], [plain, web(1, hostPID=True)])
    assert result.exit_code == 1
    assert "violates PodSecurity" in status_of(result)["placements"][0]["message"]
    result = preview_files([*MACHINES, labeled], [web(1, hostPID=True)], "--how-many")
    assert status_of(result)["capacity"]["rounds"] == 0


WITHOUT_SURGE = [
    {"replicas": 3, "kind": "StatefulSet"},
    {"replicas": None, "kind": "DaemonSet"},
    {"replicas": 3, "strategy": {"type": "Recreate"}},
]


@pytest.mark.parametrize("fields", WITHOUT_SURGE)
def test_rollout_that_frees_its_quota_first_finishes(passing_preview, fields):
    err = passing_preview([*running(app(cpu="1", **fields)), quota(cpu="6")], [app(cpu="2", **fields)])
    assert "would be stuck" not in err
    assert "may stall" not in err


@pytest.mark.parametrize("fields", WITHOUT_SURGE)
def test_rollout_that_frees_its_quota_first_is_stuck_if_the_new_pods_exceed_it(failing_preview, fields):
    err = failing_preview([*running(app(cpu="1", **fields)), quota(cpu="6")], [app(cpu="2500m", **fields)])
    assert "would be stuck" in err
    assert "may stall" not in err


def test_stateful_set_that_may_wait_for_the_quota_of_another_workload_gets_a_warning(passing_preview):
    old, new = (app(3, cpu, kind="StatefulSet") for cpu in "12")
    other = exports.running("other", "a", containers=requesting("3"))
    err = passing_preview([*running(old), *other, quota(cpu="6")], [new, exports.workload("other", 0)])
    assert "may stall" in err
    assert "maxSurge" not in err


@pytest.mark.parametrize(("surge", "is_suggested"), [(0, False), (1, True)])
def test_stalled_rollout_suggests_a_lower_surge_only_if_it_has_one(failing_preview, surge, is_suggested):
    old, new = (app(3, "1", image, strategy=rolling(maxSurge=surge, maxUnavailable=1)) for image in ("v1", "v2"))
    err = failing_preview([*running(old), quota(pods="3")], [new])
    assert "may stall" in err
    assert ("lower maxSurge" in err) == is_suggested


def test_denied_pods_of_old_and_new_replica_sets_have_different_names(preview_files):
    table = preview_files([*MACHINES, app(3, "1"), quota(pods="3")], [app(8, "1", "v2")], output="table").stdout
    names = [line.split()[0] for line in table.splitlines() if "exceeded quota" in line]
    assert {"web-3", "web-old-0"} <= set(names)
    assert len(names) == len(set(names))
