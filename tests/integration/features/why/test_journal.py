"""Test which writes the journal records and how many it retains."""

from collections.abc import AsyncIterator

import pytest

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.client import CONFIG_MAPS, DEPLOYMENTS, LEASES, NODES, PODS
from kube32_sim.cluster.engine import Engine
from kube32_sim.features.why.journal import CHANGED, CREATED, DELETED, REMOVED, Journal, JournalEntry
from tests.integration.apiserver.registry.helpers import write_request
from tests.support.apiserver import bare_cluster
from tests.support.objects import config_map, node, pod
from tests.support.scenario import template, workload
from tests.support.stores import check_consistency


@pytest.fixture
async def cluster() -> AsyncIterator[Engine]:
    """A bare API server with an empty journal."""
    async with bare_cluster(clock="virtual") as started:
        started.journal.clear()
        yield started
        check_consistency(started.store)


def pop_entries(cluster: Engine) -> list[JournalEntry]:
    """Return and clear the journal's entries."""
    entries = list(cluster.journal)
    cluster.journal.clear()
    return entries


async def test_journal_records_pod_create_delete_and_removal(cluster: Engine) -> None:
    client = cluster.client.with_identity("kubectl-create")
    created = await client.create(PODS, "default", pod("p", spec={"nodeName": "n"}))
    (entry,) = pop_entries(cluster)
    assert entry.action == CREATED
    assert entry.uid == created["metadata"]["uid"]
    assert entry.manager == "kubectl-create"
    assert entry.node == "n"
    assert str(entry.revision) == created["metadata"]["resourceVersion"]
    await client.delete(PODS, "default", "p")
    await client.delete(PODS, "default", "p")
    await client.delete(PODS, "default", "p", options={"gracePeriodSeconds": 0})
    deleted, removed = pop_entries(cluster)
    assert [(entry.action, entry.starts_deletion) for entry in (deleted, removed)] == [
        (DELETED, True),
        (REMOVED, False),
    ]


async def test_immediate_deletion_is_one_entry(cluster: Engine) -> None:
    await cluster.client.create(PODS, "default", pod("p"))
    await cluster.client.delete(PODS, "default", "p", options={"gracePeriodSeconds": 0})
    assert [(entry.action, entry.starts_deletion) for entry in pop_entries(cluster)] == [
        (CREATED, False),
        (REMOVED, True),
    ]


async def test_journal_ignores_status_labels_leases_and_other_kinds(cluster: Engine) -> None:
    client = cluster.client
    await client.create(PODS, "default", pod("p"))
    await client.create(NODES, "", node("n"))
    pop_entries(cluster)
    await client.patch(PODS, "default", "p", {"status": {"phase": "Running"}}, subresource="status")
    await client.patch(PODS, "default", "p", {"metadata": {"labels": {"a": "b"}}})
    await client.patch(
        NODES, "", "n", {"status": {"conditions": [{"type": "Ready", "status": "True"}]}}, subresource="status"
    )
    await client.patch(NODES, "", "n", {"metadata": {"labels": {"a": "b"}}})
    await client.create(CONFIG_MAPS, "default", config_map("m"))
    lease = {"metadata": {"name": "n"}, "spec": {"holderIdentity": "n"}}
    await client.create(LEASES, "kube-node-lease", lease)
    await client.patch(LEASES, "kube-node-lease", "n", {"spec": {"leaseDurationSeconds": 7}})
    assert pop_entries(cluster) == []


async def test_journal_ignores_rejected_and_dry_run_requests(cluster: Engine) -> None:
    client = cluster.client
    await client.create(PODS, "default", pod("p"))
    pop_entries(cluster)
    with pytest.raises(ApiError):
        await client.create(PODS, "default", pod("p"))
    with pytest.raises(ApiError):
        await client.delete(PODS, "default", "p", options={"preconditions": {"uid": "other"}})
    await client.delete(PODS, "default", "p", options={"dryRun": ["All"]})
    await cluster.registry.create(write_request(cluster, PODS, "q", dry_run=True), pod("q"))
    assert pop_entries(cluster) == []


@pytest.mark.parametrize(
    ("change", "expected"),
    [
        ({"metadata": {"annotations": {"sim.kube32.io/fault": "stopped"}}}, "sim.kube32.io/fault: '' -> 'stopped'"),
        ({"spec": {"unschedulable": True}}, "spec.unschedulable: 'false' -> 'true'"),
        (
            {"spec": {"taints": [{"key": "a", "value": "b", "effect": "NoSchedule"}]}},
            "spec.taints: 'node.kubernetes.io/not-ready:NoSchedule' -> 'a=b:NoSchedule'",
        ),
    ],
)
async def test_journal_records_node_changes(cluster: Engine, change: JsonObject, expected: str) -> None:
    await cluster.client.create(NODES, "", node("n"))
    await cluster.client.patch(NODES, "", "n", change)
    (detail,) = pop_entries(cluster)[-1].details
    assert f"{detail.field}: {detail.before!r} -> {detail.after!r}" == expected


async def patch_deployment(cluster: Engine, change: JsonObject) -> list[tuple[str, str, str]]:
    await cluster.client.create(DEPLOYMENTS, "default", workload("web", template("web"), replicas=1))
    pop_entries(cluster)
    await cluster.client.patch(DEPLOYMENTS, "default", "web", change)
    (entry,) = pop_entries(cluster)
    assert entry.action == CHANGED
    return [tuple(detail) for detail in entry.details]


async def test_journal_records_changed_workload_fields(cluster: Engine) -> None:
    change = {"spec": {"replicas": 2, "paused": True, "template": template("web", "j" * 100, nodeSelector={"a": "b"})}}
    replicas, paused, image, selector = await patch_deployment(cluster, change)
    assert replicas == ("spec.replicas", "1", "2")
    assert paused == ("spec.paused", "", "true")
    assert selector == ("spec.template.spec.nodeSelector", "", "other values")
    assert image == ("spec.template.spec.containers[c].image", "i", "j" * 59 + "…")


async def test_journal_truncates_large_changes(cluster: Engine) -> None:
    change = {"spec": {"template": {"metadata": {"labels": {f"l{number}": "x" for number in range(50)}}}}}
    details = await patch_deployment(cluster, change)
    assert details[0] == ("spec.template.metadata.labels.l0", "", "x")
    assert len(details) == 6


async def test_journal_keeps_newest_entries_and_updates_since(cluster: Engine) -> None:
    journal = Journal(cluster.clock, max_entries=3)
    assert journal.complete_since == cluster.clock.now()
    for number in range(5):
        created = await cluster.client.create(PODS, "default", pod(f"p{number}"))
        stored = cluster.store.get(("", "pods"), f"default/{created['metadata']['name']}")
        assert stored is not None
        journal.after_create(write_request(cluster, PODS, stored.name), stored)
        await cluster.advance("1s")
    assert [entry.name for entry in journal] == ["p2", "p3", "p4"]
    assert journal.complete_since == cluster.clock.now() - 3
