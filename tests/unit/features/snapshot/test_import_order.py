"""Test that imports write owners before dependents, which would otherwise be garbage collected."""

from kube32_sim.apis.builtin import build_builtin_table
from kube32_sim.features.snapshot.importer.transaction import batch_by_dependency
from kube32_sim.features.snapshot.importer.validation import ValidatedObject

TABLE = build_builtin_table()
MAPS, PODS, NODES, NAMESPACES = ("", "configmaps"), ("", "pods"), ("", "nodes"), ("", "namespaces")


def validated(
    name: str, *owners: str, group_resource: tuple[str, str] = MAPS, uid: str | None = None
) -> ValidatedObject:
    return ValidatedObject(
        TABLE.get_by_group_resource(group_resource), name, name if uid is None else uid, b"{}", 0, owners
    )


def names(*objects: ValidatedObject) -> list[list[str]]:
    return [[obj.key for obj in batch] for batch in batch_by_dependency(objects)]


def test_batches_follow_resource_type_order() -> None:
    batches = names(
        validated("pod", group_resource=PODS), validated("map"), validated("node", group_resource=NODES), validated("b")
    )
    assert batches == [["node"], ["map", "b"], ["pod"]]
    assert names(validated("map"), validated("a", group_resource=NAMESPACES)) == [["a"], ["map"]]


def test_owners_precede_dependents_regardless_of_type() -> None:
    assert names(validated("c", "b"), validated("b", "a"), validated("a"), validated("d")) == [["a", "d"], ["b"], ["c"]]
    assert names(validated("map", "pod"), validated("pod", group_resource=PODS)) == [["pod"], ["map"]]
    assert names(validated("node", "map", group_resource=NODES), validated("map")) == [["map"], ["node"]]


def test_missing_and_cyclic_owners_do_not_block_import() -> None:
    assert names(validated("a", "elsewhere"), validated("b", uid="")) == [["a", "b"]]
    batches = names(validated("a", "b"), validated("b", "a"), validated("own", "own"))
    assert sorted(name for batch in batches for name in batch) == ["a", "b", "own"]


def test_long_owner_chain_is_ordered_owners_first() -> None:
    assert names(*(validated(str(n), str(n + 1)) for n in range(5000))) == [[str(n)] for n in reversed(range(5000))]


def test_objects_without_uids_come_after_their_owners() -> None:
    assert names(validated("map", "owner", uid=""), validated("owner")) == [["owner"], ["map"]]
