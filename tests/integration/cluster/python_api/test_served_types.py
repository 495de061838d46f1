"""Check that each fixture method works, or fails clearly, for every served type."""

from collections.abc import Callable, Iterator
from functools import partial

import pytest

from kube32_sim import ApiError
from kube32_sim.apimachinery.resources import ResourceType
from kube32_sim.testing import Kube32
from tests.support.faults import rule, scenario
from tests.support.handles import get_engine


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
    for resource_type in list(get_engine(kube32).registry.table):
        for call in iter_calls(kube32, resource_type):
            try:
                call()
            except ApiError as error:
                if error.code == 500:
                    unexpected.append(f"{call.func.__name__}{call.args}: {error!r}")
            except ValueError, TimeoutError:
                pass
            except Exception as error:
                if "does not exist" not in str(error):  # from assert_object
                    unexpected.append(f"{call.func.__name__}{call.args}: {error!r}")
    assert unexpected == []


@pytest.mark.kube32(clock="virtual")
@pytest.mark.filterwarnings("ignore:fault rule busy .* injected nothing")
def test_fault_scenario_can_be_applied_repeatedly(kube32: Kube32) -> None:
    for code in (503, 429):
        kube32.apply(scenario(rule("busy", {"status": code}, {"verbs": ["list"]})))
        assert kube32.get("faultscenario/cluster")["spec"]["rules"][0]["effect"]["status"] == code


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
