"""Test the language of the dashboard's filter by running its module in Node.js."""

import pytest

from tests.e2e.ui.module_proxy import Modules

pytestmark = pytest.mark.slow

ZONE = "topology.kubernetes.io/zone"
NODES = {
    "a": ([f"{ZONE}=south", "kube32.io/board=esp32-c3", "room=cellar"], ["room=cellar:NoSchedule", "app=web"]),
    "b": ([f"{ZONE}=south", "kube32.io/board=esp32-s3", "example.com/room=attic"], ["app=web-2"]),
    "c": ([f"{ZONE}=north", "kube32.io/board=esp32-c3"], ["zone=south"]),  # That is the label of a pod.
    "d": (["node-role.kubernetes.io/control-plane="], []),
}


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("zone=south", "ab"),
        (f"{ZONE}==south", "ab"),
        ("zone=south,board=esp32-c3", "a"),
        ("zone = south, board=esp32-c3", "a"),
        ("zone=south board=esp32-c3", "a"),
        ("zone!=south", "cd"),
        ("zone in (north, south),board notin (esp32-c3)", "b"),
        ("!zone", "d"),
        ("zone=sou", ""),
        ("control-plane=", "d"),
        ("room=attic", ""),
        ("example.com/room=attic", "b"),
        ("room=cellar:NoSchedule", "a"),
        ("app=web", "a"),
        ("app!=web", "bcd"),
        ("c3 south", "ac"),
        (",", "abcd"),
    ],
)
def test_filter_selects_as_kubectl_does(modules: Modules, text: str, expected: str) -> None:
    subjects = [{"labels": labels, "texts": texts, "isReady": True} for labels, texts in NODES.values()]
    assert "".join(list(NODES)[index] for index in modules("", "filterSubjects", subjects, text)) == expected
