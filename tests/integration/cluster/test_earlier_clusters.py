"""Test that a new in-memory cluster does not continue the watches of an earlier one."""

from contextlib import closing
from typing import Any

import pytest

from kube32_sim import Cluster
from kube32_sim.storage.foreign_revisions import ForeignRevisions
from tests.support.http import Http

CONFIG_MAPS = "/api/v1/namespaces/default/configmaps"


def write(cluster: Cluster, count: int = 1) -> dict[str, Any]:
    """Create ConfigMaps, and return the metadata of the last one."""
    manifest = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"generateName": "c-"}}
    created = [cluster.create(manifest) for _ in range(count)]
    return dict(created[-1]["metadata"])


def get_first_event(cluster: Cluster, version: str) -> dict[str, Any]:
    with closing(Http(cluster.url)) as http:
        return dict(http.get(f"{CONFIG_MAPS}?watch=true&timeoutSeconds=1&resourceVersion={version}"))


@pytest.mark.parametrize(("earlier", "later"), [("ticking", "ticking"), ("real", "real"), ("virtual", "ticking")])
def test_watch_from_an_earlier_cluster_expires(earlier: Any, later: Any) -> None:
    with Cluster(clock=earlier, nodes=0) as first:
        version = write(first)["resourceVersion"]
    with Cluster(clock=later, nodes=0) as second:
        write(second, 20)
        assert get_first_event(second, version)["object"]["code"] == 410


def test_watch_from_an_earlier_copy_of_the_same_cluster_expires() -> None:
    with Cluster(nodes=0) as template:
        with template.copy() as first:
            version = write(first)["resourceVersion"]
        with template.copy() as second:
            write(second, 20)
            assert get_first_event(second, version)["object"]["code"] == 410


def test_copy_continues_a_watch_of_its_template() -> None:
    with Cluster(nodes=0) as template:
        version = write(template)["resourceVersion"]
        with template.copy() as copy:
            write(copy)
            assert get_first_event(copy, version)["type"] == "ADDED"


def start_revisions_at(monkeypatch: pytest.MonkeyPatch, unix_time: float) -> None:
    skip = ForeignRevisions.skip
    times = iter([unix_time, unix_time + 2])
    monkeypatch.setattr(ForeignRevisions, "skip", lambda self, current, _: skip(self, current, next(times)))


def test_watch_expires_although_the_revisions_have_wrapped_around(monkeypatch: pytest.MonkeyPatch) -> None:
    start_revisions_at(monkeypatch, 799)
    with Cluster(nodes=0) as first:
        version = write(first)["resourceVersion"]
    with Cluster(nodes=0) as second:
        assert int(write(second)["resourceVersion"]) < int(version)
        assert get_first_event(second, version)["object"]["code"] == 410


@pytest.mark.parametrize("unix_time", [800, 799.99999], ids=["lowest", "highest"])
def test_unreached_version_gets_504(monkeypatch: pytest.MonkeyPatch, unix_time: float) -> None:
    start_revisions_at(monkeypatch, unix_time)
    with Cluster(nodes=0) as cluster, closing(Http(cluster.url)) as http:
        current = int(write(cluster)["resourceVersion"])
        for version in (current + 1000, 99999999):
            for watch in ("false", "true"):
                code, _ = http.request("GET", f"{CONFIG_MAPS}?watch={watch}&resourceVersion={version}")
                assert code == 504


def test_virtual_clock_repeats_its_resource_versions() -> None:
    with Cluster(clock="virtual", nodes=0) as first, Cluster(clock="virtual", nodes=0) as second:
        assert write(first)["resourceVersion"] == write(second)["resourceVersion"]


def test_seed_gives_copies_the_same_names_in_every_run() -> None:
    names = []
    for _ in range(2):
        with Cluster(seed=1, nodes=0) as template, template.copy() as copy:
            names.append(write(copy)["name"])
    assert names[0] == names[1]
