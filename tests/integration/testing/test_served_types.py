"""Check that each fixture method works, or fails clearly, for every served type."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from functools import partial

import pytest

from kube32_sim.apimachinery.resources import ResourceType
from kube32_sim.client import ApiError
from kube32_sim.testing import Kube32
from tests.support.faults import rule, scenario


def iter_calls(kube32: Kube32, resource_type: ResourceType) -> Iterator[Callable[[], object]]:
    kind = f"{resource_type.plural}.{resource_type.version}.{resource_type.group}".rstrip(".")
    obj = {"apiVersion": resource_type.api_version, "kind": resource_type.kind, "metadata": {"name": "probe"}}
    yield partial(kube32.create, obj)
    yield partial(kube32.apply, obj)
    yield partial(kube32.list, kind)
    for reference in (f"{kind}/probe", f"{kind}/cluster"):
        yield partial(kube32.get, reference)
        yield partial(kube32.patch, reference, {"metadata": {"labels": {"a": "b"}}})
        yield partial(kube32.patch, reference, {}, subresource="status")
        yield partial(kube32.patch, reference, {}, subresource="advance")
        yield partial(kube32.events, reference)
        yield partial(kube32.requests, "get", reference)
        yield partial(kube32.logs, reference)
        yield partial(kube32.assert_object, reference, {})
        yield partial(kube32.wait_for, reference, "create", timeout=0)
        yield partial(kube32.delete, reference)


@pytest.mark.filterwarnings("ignore::kube32_sim.testing.ApiWarning")
@pytest.mark.parametrize("profile", ["kube32", pytest.param("kubernetes", marks=pytest.mark.slow)])
def test_methods_raise_only_documented_errors(kube32_factory: Callable[..., Kube32], profile: str) -> None:
    kube32 = kube32_factory(profile=profile, clock="virtual")
    unexpected = []
    for resource_type in list(kube32.cluster.registry.table):
        for call in iter_calls(kube32, resource_type):
            try:
                call()
            except ApiError as error:
                if error.code == 500:
                    unexpected.append(f"{call.func.__name__}{call.args}: {error!r}")
            except (ValueError, TimeoutError):
                pass
            except Exception as error:
                if "does not exist" not in str(error):  # from assert_object
                    unexpected.append(f"{call.func.__name__}{call.args}: {error!r}")
    assert unexpected == []


@pytest.mark.kube32(clock="virtual")
def test_fault_scenario_can_be_applied_repeatedly(kube32: Kube32) -> None:
    for code in (503, 429):
        kube32.apply(scenario(rule("busy", {"status": code}, {"verbs": ["list"]})))
        assert kube32.get("faultscenario/cluster")["spec"]["rules"][0]["effect"]["status"] == code


@pytest.mark.kube32(clock="virtual")
def test_applying_a_review_suggests_create(kube32: Kube32) -> None:
    review = {"apiVersion": "authentication.k8s.io/v1", "kind": "SelfSubjectReview", "metadata": {"name": "me"}}
    with pytest.raises(ValueError, match=r"a SelfSubjectReview cannot be applied; call create\(\) instead"):
        kube32.apply(review)


@pytest.mark.kube32(clock="virtual")
def test_patching_an_unknown_subresource_lists_the_valid_ones(kube32: Kube32) -> None:
    with pytest.raises(ValueError, match=r"invalid subresource 'state' of nodes: must be one of .*status"):
        kube32.patch("node/esp32-node-01", {}, subresource="state")


def test_apply_accepts_indented_documents(kube32: Kube32) -> None:
    first, second = kube32.apply(
        """
        apiVersion: v1
        kind: ConfigMap
        metadata: {name: first}
        data:
          text: |
            a
              b
        ---
        apiVersion: v1
        kind: ConfigMap
        metadata: {name: second}
        """
    )
    assert first["data"] == {"text": "a\n  b\n"}
    assert second["metadata"]["name"] == "second"


def test_methods_explain_arguments_of_the_wrong_type(kube32: Kube32) -> None:
    node = kube32.get("node/esp32-node-02")
    for method in (kube32.fault, kube32.heal):
        with pytest.raises(TypeError, match=r"node must be the name of a node, .* not dict"):
            method(node)
    with pytest.raises(ValueError, match="invalid fault 5: must be one of"):
        kube32.fault("esp32-node-02", 5)
    with pytest.raises(TypeError, match="a reference must be a string"):
        kube32.logs(node)
    with pytest.raises(TypeError, match="not bytes"):
        kube32.apply(b"kind: Pod")
