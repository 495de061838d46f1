"""Tests for namespace deletion and the creation of default ServiceAccounts."""

from kube32_controllers.common import namespace as namespace_controller
from kube32_controllers.common.namespace import RemainingObjects, reconcile_namespace
from kube32_controllers.common.serviceaccount import SERVICE_ACCOUNTS, ServiceAccountController

from kube32_sim.apimachinery.clock.timestamps import parse_time
from kube32_sim.apis.builtin import build_builtin_table
from kube32_sim.client import CONFIG_MAPS, NAMESPACES, PODS
from kube32_sim.client.runtime.controller import Create, Delete, Patch, Update
from kube32_sim.cluster.engine import Engine
from tests.support.objects import with_metadata
from tests.support.workload_objects import NOW, FakeLister

DELETED = "2026-01-01T00:00:00Z"
TABLE = build_builtin_table()
POD_TYPE = TABLE.get_by_kind("", "v1", "Pod")
DEPLOYMENT_TYPE = TABLE.get_by_kind("apps", "v1", "Deployment")


def make_namespace(*, deleting=True, finalizers=("kubernetes",)):
    metadata = {"name": "a", "uid": "uid-a", "resourceVersion": "9"}
    if deleting:
        metadata["deletionTimestamp"] = DELETED
    return {"metadata": metadata, "spec": {"finalizers": list(finalizers)}, "status": {"phase": "Terminating"}}


def item(name, **metadata):
    return {"metadata": {"name": name, "namespace": "a", "uid": f"uid-{name}", **metadata}}


def test_terminating_namespace_content_is_deleted():
    content = [
        RemainingObjects(POD_TYPE, [item("p"), item("q", deletionTimestamp=DELETED)]),
        RemainingObjects(DEPLOYMENT_TYPE, [item("d")]),
    ]
    *deletes, patch = reconcile_namespace(make_namespace(), content, NOW).actions
    assert all(isinstance(action, Delete) and action.continue_on_error for action in deletes)
    assert patch.patch == {}, "no conditions are set if all deletions succeed"
    conditions = {condition["type"]: condition for condition in patch.failure_patch["status"]["conditions"]}
    failure = conditions["NamespaceDeletionContentFailure"]
    assert (failure["status"], failure["reason"]) == ("True", "ContentDeletionFailed")
    assert failure["message"] == "Failed to delete all resource types, 2 remaining: {error}"
    assert [(action.resource.plural, action.namespace, action.name, action.uid) for action in deletes] == [
        ("pods", "a", "p", "uid-p"),
        ("deployments", "a", "d", "uid-d"),
    ]


def test_empty_namespace_loses_only_kubernetes_finalizer():
    namespace = make_namespace(finalizers=["kubernetes", "example.com/x"])
    (report,) = reconcile_namespace(namespace, [], NOW).actions
    assert {condition["status"] for condition in report.patch["status"]["conditions"]} == {"False"}
    (update,) = reconcile_namespace(namespace | report.patch, [], NOW).actions
    assert isinstance(update, Update)
    assert update.subresource == "finalize"
    assert update.obj["spec"]["finalizers"] == ["example.com/x"]
    assert update.obj["metadata"]["resourceVersion"] == "9"


def test_active_or_finalized_namespace_is_skipped():
    assert reconcile_namespace(make_namespace(deleting=False), [], NOW).actions == ()
    assert reconcile_namespace(make_namespace(finalizers=[]), [], NOW).actions == ()


def test_remaining_content_is_reported_in_conditions_once():
    held = {"deletionTimestamp": DELETED, "finalizers": ["x.example/y"]}
    namespace = make_namespace()
    content = [
        RemainingObjects(POD_TYPE, [item("p", **held), item("q", deletionTimestamp=DELETED)]),
        RemainingObjects(DEPLOYMENT_TYPE, [item("d", **held)]),
    ]
    (patch,) = reconcile_namespace(namespace, content, NOW).actions
    assert isinstance(patch, Patch)
    conditions = patch.patch["status"]["conditions"]
    by_type = {
        condition["type"]: (condition["status"], condition["reason"], condition["message"]) for condition in conditions
    }
    assert by_type["NamespaceContentRemaining"] == (
        "True",
        "SomeResourcesRemain",
        "Some resources are remaining: deployments.apps has 1 resource instances, pods. has 2 resource instances",
    )
    assert by_type["NamespaceFinalizersRemaining"] == (
        "True",
        "SomeFinalizersRemain",
        "Some content in the namespace has finalizers remaining: x.example/y in 2 resource instances",
    )
    assert by_type["NamespaceDeletionContentFailure"][:2] == ("False", "ContentDeleted")
    namespace["status"]["conditions"] = conditions
    assert reconcile_namespace(namespace, content, NOW + 60).actions == ()
    (patch,) = reconcile_namespace(with_metadata(namespace, finalizers=["a/b"]), [], NOW + 60).actions
    changed = [new["reason"] for new in patch.patch["status"]["conditions"] if new not in conditions]
    assert changed == ["ContentRemoved", "ContentHasNoFinalizers"]


def test_pods_are_reported_only_once_they_outlast_their_grace_period():
    namespace = make_namespace()
    deleted = parse_time(namespace["metadata"]["deletionTimestamp"])
    pod = item("p", deletionTimestamp=DELETED, deletionGracePeriodSeconds=30)

    def list_true_conditions(now):
        result = reconcile_namespace(namespace, [RemainingObjects(POD_TYPE, [pod])], now, awaits_pods=True)
        conditions = result.actions[0].patch["status"]["conditions"]
        return [condition["reason"] for condition in conditions if condition["status"] == "True"], result.requeue_at

    assert list_true_conditions(deleted + 36) == ([], deleted + 37)
    assert list_true_conditions(deleted + 37) == (["ContentDeletionFailed"], None)
    pod["metadata"]["finalizers"] = ["x.example/y"]
    assert list_true_conditions(deleted + 37) == ([], None)


def test_every_active_namespace_gets_a_default_service_account():
    active, terminating = make_namespace(deleting=False), make_namespace()
    controller = ServiceAccountController()
    lister = FakeLister({NAMESPACES: [active]})
    assert list(controller.map_to_keys(NAMESPACES, active, lister)) == ["a"]
    (create,) = controller.reconcile("a", lister, NOW).actions
    assert isinstance(create, Create)
    assert create.obj["metadata"] == {"name": "default", "namespace": "a"}
    assert controller.reconcile("a", FakeLister({NAMESPACES: [terminating]}), NOW).actions == ()
    account = item("default")
    assert controller.reconcile("a", FakeLister({NAMESPACES: [active], SERVICE_ACCOUNTS: [account]}), NOW).actions == ()


def test_only_default_service_account_triggers_reconcile():
    controller, lister = ServiceAccountController(), FakeLister({})
    assert list(controller.map_to_keys(SERVICE_ACCOUNTS, item("default"), lister)) == ["a"]
    assert list(controller.map_to_keys(SERVICE_ACCOUNTS, item("other"), lister)) == []
    assert PODS not in controller.watches


async def test_large_namespace_is_emptied_in_batches(monkeypatch):
    monkeypatch.setattr(namespace_controller, "DELETE_BATCH_SIZE", 20)
    batch_sizes = []

    def record_batch(namespace, content, now, **options):
        batch_sizes.append(sum(len(kind.objects) for kind in content))
        return reconcile_namespace(namespace, content, now, **options)

    monkeypatch.setattr(namespace_controller, "reconcile_namespace", record_batch)
    async with Engine(nodes=0, clock="virtual") as cluster:
        await cluster.client.create(NAMESPACES, "", {"metadata": {"name": "large"}})
        for number in range(110):
            metadata = {"name": f"m{number:03}", "finalizers": ["x.example/y"] if number < 30 else []}
            await cluster.client.create(CONFIG_MAPS, "large", {"metadata": metadata})
        await cluster.client.delete(NAMESPACES, "", "large")
        await cluster.advance("5s")
        remaining = [stored.name for stored in cluster.store.list(("", "configmaps"), "large")]
        assert remaining == [f"m{number:03}" for number in range(30)]
        conditions = (await cluster.client.get(NAMESPACES, "", "large"))["status"]["conditions"]
        assert "configmaps. has 30 resource instances" in str(conditions)
        assert len(batch_sizes) > 5
        assert max(batch_sizes) < 40, "no batch may contain all objects"
        for name in remaining:
            await cluster.client.patch(CONFIG_MAPS, "large", name, {"metadata": {"finalizers": None}})
        await cluster.settle()
        assert cluster.store.get(("", "namespaces"), "large") is None
