"""Test strategic merge patch: merge keys, directives and list ordering."""

import copy
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.patch import apply_strategic_merge_patch

POD = "io.k8s.api.core.v1.Pod"
DEPLOYMENT = "io.k8s.api.apps.v1.Deployment"
OBJECT: dict[str, Any] = {
    "metadata": {"name": "p", "labels": {"k": "v"}, "finalizers": ["a.example/x"]},
    "spec": {
        "containers": [
            {
                "name": "app",
                "image": "nginx:1",
                "env": [{"name": "A", "value": "1"}, {"name": "B", "value": "2"}],
                "ports": [{"containerPort": 80, "protocol": "TCP"}, {"containerPort": 443, "protocol": "TCP"}],
                "args": ["a", "b"],
            },
            {"name": "side", "image": "busybox"},
        ],
        "volumes": [{"name": "v", "emptyDir": {}}, {"name": "w", "configMap": {"name": "cm"}}],
        "tolerations": [{"key": "a", "operator": "Exists"}],
        "nodeSelector": {"x": "1", "y": "2"},
    },
}


def patched(patch: Any, obj: dict[str, Any] = OBJECT, key: str = POD) -> dict[str, Any]:
    before, original_patch = copy.deepcopy(obj), copy.deepcopy(patch)
    result = apply_strategic_merge_patch(obj, patch, key)
    assert obj == before
    assert patch == original_patch
    return result


def spec(patch: dict[str, Any]) -> dict[str, Any]:
    result: dict[str, Any] = patched({"spec": patch})["spec"]
    return result


def names(items: list[dict[str, Any]]) -> list[str]:
    return [item["name"] for item in items]


def test_objects_merge_and_null_deletes() -> None:
    result = patched({"metadata": {"labels": {"k": None, "n": "1"}, "annotations": {"x": "y", "z": None}}})
    assert result["metadata"]["labels"] == {"n": "1"}
    assert result["metadata"]["annotations"] == {"x": "y"}
    assert result["spec"] is OBJECT["spec"]


def test_lists_merge_by_merge_key() -> None:
    result = spec({"containers": [{"name": "side", "image": "z"}]})
    assert names(result["containers"]) == ["app", "side"]
    assert result["containers"][1]["image"] == "z"
    assert result["containers"][0] is OBJECT["spec"]["containers"][0]


def test_new_item_is_inserted_first_by_default() -> None:
    assert names(spec({"containers": [{"name": "new", "image": "n"}]})["containers"]) == ["new", "app", "side"]


def test_nested_lists_merge() -> None:
    result = spec(
        {"containers": [{"name": "app", "env": [{"name": "B", "value": "two"}, {"name": "C", "value": "3"}]}]}
    )
    assert result["containers"][0]["env"] == [
        {"name": "A", "value": "1"},
        {"name": "B", "value": "two"},
        {"name": "C", "value": "3"},
    ]


def test_ports_merge_by_container_port() -> None:
    result = spec({"containers": [{"name": "app", "ports": [{"containerPort": 8080}]}]})
    assert [port["containerPort"] for port in result["containers"][0]["ports"]] == [8080, 80, 443]


def test_lists_without_merge_strategy_are_replaced() -> None:
    assert spec({"tolerations": [{"key": "b"}]})["tolerations"] == [{"key": "b"}]
    assert spec({"containers": [{"name": "app", "args": ["z"]}]})["containers"][0]["args"] == ["z"]


def test_lists_of_scalars_merge_as_sets() -> None:
    result = patched({"metadata": {"finalizers": ["b.example/y", "a.example/x"]}})
    assert result["metadata"]["finalizers"] == ["b.example/y", "a.example/x"]
    assert patched({"metadata": {"finalizers": ["c"]}})["metadata"]["finalizers"] == ["c", "a.example/x"]


@pytest.mark.parametrize(
    ("patch", "field", "value"),
    [
        ({"nodeSelector": {"$patch": "replace", "only": "this"}}, "nodeSelector", {"only": "this"}),
        ({"nodeSelector": {"$patch": "delete"}}, "nodeSelector", {}),
        (
            {"containers": [{"$patch": "replace"}, {"name": "sole", "image": "s"}]},
            "containers",
            [{"name": "sole", "image": "s"}],
        ),
        ({"containers": [{"name": "app", "$patch": "delete"}]}, "containers", [{"name": "side", "image": "busybox"}]),
        (
            {"volumes": [{"$retainKeys": ["name", "emptyDir"], "name": "w", "emptyDir": {}}]},
            "volumes",
            [{"name": "v", "emptyDir": {}}, {"name": "w", "emptyDir": {}}],
        ),
    ],
)
def test_replace_delete_and_retain_keys_directives_apply(patch: dict[str, Any], field: str, value: Any) -> None:
    assert spec(patch)[field] == value


def test_delete_directive_removes_nested_item() -> None:
    result = spec({"containers": [{"name": "app", "env": [{"name": "A", "$patch": "delete"}]}]})
    assert result["containers"][0]["env"] == [{"name": "B", "value": "2"}]


def test_retain_keys_drops_unlisted_fields() -> None:
    obj = {"spec": {"strategy": {"type": "RollingUpdate", "rollingUpdate": {"maxSurge": 1}}}}
    patch = {"spec": {"strategy": {"$retainKeys": ["type"], "type": "Recreate"}}}
    assert patched(patch, obj, DEPLOYMENT)["spec"]["strategy"] == {"type": "Recreate"}


@pytest.mark.parametrize(
    ("order", "changes", "expected"),
    [
        (["side", "app"], {}, ["side", "app"]),
        (["new", "app"], {"containers": [{"name": "new", "image": "n"}]}, ["new", "app", "side"]),
        (["app"], {"containers": [{"name": "side", "$patch": "delete"}]}, ["app"]),
    ],
)
def test_set_element_order_reorders_list(order: list[str], changes: dict[str, Any], expected: list[str]) -> None:
    result = spec({"$setElementOrder/containers": [{"name": name} for name in order], **changes})
    assert names(result["containers"]) == expected


def test_delete_from_primitive_list_removes_values() -> None:
    obj = {"metadata": {"finalizers": ["a", "b", "c"]}}
    assert patched({"metadata": {"$deleteFromPrimitiveList/finalizers": ["b"]}}, obj) == {
        "metadata": {"finalizers": ["a", "c"]}
    }
    both = {"metadata": {"$deleteFromPrimitiveList/finalizers": ["a"], "finalizers": ["d"]}}
    assert sorted(patched(both, obj)["metadata"]["finalizers"]) == ["b", "c", "d"]
    assert patched({"metadata": {"$deleteFromPrimitiveList/finalizers": ["x"]}}, {"metadata": {}}) == {"metadata": {}}


def test_directives_are_stripped_from_new_values() -> None:
    result = patched(
        {"spec": {"initContainers": [{"name": "x", "$patch": "delete"}, {"name": "y"}], "os": {"$patch": "delete"}}}
    )
    assert result["spec"]["initContainers"] == [{"name": "y"}]
    assert "os" not in result["spec"]


def test_directives_remain_in_lists_without_merge_key() -> None:
    result = spec({"tolerations": [{"$patch": "replace"}]})
    assert result["tolerations"] == [{"$patch": "replace"}]


def test_null_patch_is_a_noop() -> None:
    assert patched(None) == OBJECT


@pytest.mark.parametrize(
    ("patch", "message"),
    [
        ([], "json: cannot unmarshal array into Go value of type map[string]interface {}"),
        ({"$patch": "odd"}, "unknown patch type: odd in map: map[$patch:odd]"),
        ({"spec": {"containers": [{"name": "a", "$patch": "odd"}]}}, "unknown patch type: odd in map"),
        ({"spec": {"containers": [{"$patch": "merge"}]}}, "merging lists cannot yet be specified in the patch"),
        ({"spec": {"containers": [{"image": "x"}]}}, "map: map[image:x] does not contain declared merge key: name"),
        ({"spec": {"containers": [{"$patch": "delete"}]}}, "map: map[$patch:delete] does not contain"),
        ({"spec": {"containers": [{"$patch": "replace"}, {}]}}, "map: map[] does not contain"),
        ({"spec": {"$setElementOrder/containers": [{}]}}, "map: map[] does not contain"),
        ({"spec": {"$setElementOrder/containers": ["x"]}}, "expected a map[string]interface {}, but"),
        ({"spec": {"$setElementOrder/containers": [], "containers": None}}, "expected a []interface {}, but"),
        ({"spec": {"$setElementOrder/nope": []}}, "unable to find api field in struct PodSpec"),
        ({"metadata": {"$deleteFromPrimitiveList/finalizers": [1]}}, "list element types are not identical: [["),
        ({"spec": {"containers": ["x"]}}, "list element types are not identical"),
        ({"spec": {"containers": [[]]}}, "list element types are not identical"),
        ({"spec": {"$retainKeys": "x"}}, "invalid patch format of retainKeys"),
        ({"spec": {"$retainKeys": ["a"], "b": 1}}, "invalid patch format of retainKeys"),
        ({"spec": {"$setElementOrder/containers": 5}}, "expected a []interface {}, but received a int64"),
        ({"spec": {"$setElementOrder": []}}, "invalid patch format of setElementOrder list"),
        ({"metadata": {"$deleteFromPrimitiveList": []}}, "invalid patch format of primitive list"),
        ({"metadata": {"$deleteFromPrimitiveList/finalizers": [{}]}}, "list element types are not identical"),
        (
            {"spec": {"$setElementOrder/containers": [{"name": "a"}], "containers": [{"name": "b"}]}},
            "The order in patch list:\n[map[name:b]]\n doesn't match $setElementOrder list:\n[map[name:a]]\n",
        ),
    ],
)
def test_invalid_patch_is_rejected(patch: Any, message: str) -> None:
    with pytest.raises(ApiError) as raised:
        patched(patch)
    assert raised.value.code == 400
    assert raised.value.message.startswith(message)


NAMES = (
    "spec metadata containers name env volumes finalizers labels tolerations nodeSelector $patch $retainKeys "
    "$setElementOrder/containers $setElementOrder/finalizers $deleteFromPrimitiveList/finalizers $setElementOrder"
)
VALUES: st.SearchStrategy[Any] = st.recursive(
    st.none() | st.sampled_from(["app", "replace", "delete", "merge", 1, True, 1.5]),
    lambda inner: st.lists(inner, max_size=3) | st.dictionaries(st.sampled_from(NAMES.split()), inner, max_size=4),
    max_leaves=20,
)


@pytest.mark.slow
@settings(max_examples=400)
@given(VALUES)
def test_arbitrary_patch_never_crashes_or_modifies_inputs(patch: Any) -> None:
    for value in (patch, {"spec": patch}, {"metadata": patch}, {"spec": {"containers": patch}}):
        assert _code(value) in (200, 400, 422)


def _code(patch: Any) -> int:
    try:
        patched(patch)
    except ApiError as error:
        return error.code
    return 200


class CountingStr(str):
    """A string that counts equality comparisons."""

    compared = 0
    __slots__ = ()

    def __eq__(self, other: object) -> bool:
        CountingStr.compared += 1
        return str.__eq__(self, other)

    __hash__ = str.__hash__


def counted(number: int) -> list[CountingStr]:
    return [CountingStr(f"example.com/{index}") for index in range(number)]


def containers(number: int, **fields: str) -> list[dict[str, Any]]:
    return [{"name": name, **fields} for name in counted(number)]


LARGE = 400


@pytest.mark.parametrize(
    ("obj", "patch", "expected_length"),
    [
        ({"containers": containers(LARGE)}, {"containers": containers(LARGE, image="i")[::-1]}, LARGE),
        ({"containers": containers(LARGE)}, {"containers": containers(LARGE, **{"$patch": "delete"})}, 0),
        (
            {"containers": containers(LARGE)},
            {"containers": containers(LARGE, image="i"), "$setElementOrder/containers": containers(LARGE)},
            LARGE,
        ),
        ({"x": counted(LARGE)}, {"$deleteFromPrimitiveList/x": counted(LARGE)[LARGE // 2 :]}, LARGE // 2),
        ({"tolerations": counted(LARGE)}, {"$setElementOrder/tolerations": counted(LARGE)[::-1]}, LARGE),
    ],
    ids=["merge", "delete", "ordered merge", "delete scalars", "order scalars"],
)
def test_list_merge_uses_linear_number_of_comparisons(
    obj: dict[str, Any], patch: dict[str, Any], expected_length: int
) -> None:
    CountingStr.compared = 0
    result = apply_strategic_merge_patch(obj, patch, "io.k8s.api.core.v1.PodSpec")
    assert [len(items) for items in result.values()] == [expected_length]
    assert CountingStr.compared <= 4 * LARGE


def test_deleting_boolean_true_does_not_delete_integer_one() -> None:
    with pytest.raises(ApiError, match="list element types are not identical"):
        patched({"$deleteFromPrimitiveList/y": [True]}, {"y": [1, 2]})


def test_keyless_item_is_rejected_only_if_lookup_reaches_it() -> None:
    obj = {"containers": [{"name": "a"}, {"image": "i"}]}
    result = patched({"containers": [{"name": "a", "image": "j"}]}, obj, "io.k8s.api.core.v1.PodSpec")
    assert result["containers"] == [{"name": "a", "image": "j"}, {"image": "i"}]
    with pytest.raises(ApiError):
        patched({"containers": [{"name": "b"}]}, obj, "io.k8s.api.core.v1.PodSpec")
