"""Test that an expensive JSONPath is refused, with the name of its limit."""

import sys
from typing import Any

import pytest

from kube32_sim import Cluster
from kube32_sim.testing import Kube32
from tests.support.capped import run_capped
from tests.support.http import Http

pytestmark = pytest.mark.skipif(sys.platform == "win32", reason="needs a cap on CPU time")


def nest(depth: int, *, in_lists: bool) -> Any:
    value: Any = "end"
    for _ in range(depth):
        value = [value] if in_lists else {"a": value}
    return value


def create_nested_object(cluster: Kube32, column_path: str) -> None:
    columns = [
        {"name": "Slow", "type": "string", "jsonPath": column_path},
        {"name": "Plain", "type": "string", "jsonPath": ".spec..name"},
    ]
    schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
    version = {"name": "v1", "served": True, "storage": True, "schema": schema, "additionalPrinterColumns": columns}
    names = {"plural": "things", "kind": "Thing"}
    spec = {"group": "example.com", "scope": "Namespaced", "names": names, "versions": [version]}
    crd = {"apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition", "spec": spec}
    cluster.apply(crd | {"metadata": {"name": "things.example.com"}})
    cluster.wait_for("crd/things.example.com", "condition=Established")
    content = {"name": "found", "maps": nest(60, in_lists=False), "lists": [nest(45, in_lists=True)]}
    cluster.create({"apiVersion": "example.com/v1", "kind": "Thing", "metadata": {"name": "t"}, "spec": content})


def read_table_cells(path: str) -> Any:
    with Cluster(clock="virtual") as cluster:
        create_nested_object(cluster, path)
        accept = "application/json;as=Table;g=meta.k8s.io;v=v1"
        _, table = Http(cluster.url).request("GET", "/apis/example.com/v1/things", headers={"Accept": accept})
        return table["rows"][0]["cells"]


def wait_for_path(path: str) -> str:
    with Cluster(clock="virtual") as cluster:
        create_nested_object(cluster, ".spec.name")
        with pytest.raises(ValueError, match="JSONPath") as raised:
            cluster.wait_for("thing/t", f"jsonpath={{{path}}}")
        return str(raised.value)


EXPENSIVE_PATHS = {
    "descents": ".spec" + "..a" * 12,
    "unions": ".spec.lists" + "[0,0]" * 40,
    "filter": ".spec.lists[?(@" + "..*" * 12 + ")]",
    "length": ".spec.lists[?(@" + "[" * 50_000 + ")]",
}


@pytest.mark.sample(2)
@pytest.mark.parametrize("path", EXPENSIVE_PATHS.values(), ids=EXPENSIVE_PATHS)
def test_expensive_printer_column_shows_its_limit_and_spares_the_others(path: str) -> None:
    _, slow, plain = run_capped(read_table_cells, path)
    assert slow.startswith("<error: the JSONPath exceeds the simulator's limit of ")
    assert plain == "found"


@pytest.mark.sample(1)
@pytest.mark.parametrize("path", EXPENSIVE_PATHS.values(), ids=EXPENSIVE_PATHS)
def test_wait_for_an_expensive_path_names_the_limit(path: str) -> None:
    assert "the JSONPath exceeds the simulator's limit of " in run_capped(wait_for_path, path)
