"""Test the language of the dashboard's filter by running its module in Node.js."""

import pytest

from tests.e2e.ui.module_proxy import Modules

pytestmark = pytest.mark.slow

ZONE = "topology.kubernetes.io/zone"
NODES = {
    "a": [f"{ZONE}=south", "kube32.io/board=esp32-c3", "room=cellar", "room=cellar:NoSchedule", "app=web"],
    "b": [f"{ZONE}=south", "kube32.io/board=esp32-s3", "example.com/room=attic", "app=web-2"],
    "c": [f"{ZONE}=north", "kube32.io/board=esp32-c3", "room=attic"],
    "d": ["node-role.kubernetes.io/control-plane=", "Powered off, not yet detected"],
}
SUBJECTS = [{"texts": texts, "pairs": ["DiskPressure=False"], "isReady": name != "c"} for name, texts in NODES.items()]
SELECTIONS = [
    ("zone=south", "ab"),
    (f"{ZONE}==south", "ab"),
    ("zone=south,board=esp32-c3", "a"),
    ("zone = south, board=esp32-c3", "a"),
    ("zone=south board=esp32-c3", "a"),
    ("zone!=south", "cd"),
    ("zone in (north, south),board notin (esp32-c3)", "b"),
    ("!zone", "d"),
    ("! c3", "bd"),
    ("zone=sou", ""),
    ("control-plane=", "d"),
    ("room=attic", "bc"),
    ("example.com/room=attic", "b"),
    ("room=cellar:NoSchedule", "a"),
    ("app=web", "a"),
    ("app!=web", "bcd"),
    ("c3 south", "a"),
    (",", "abcd"),
    ("!ready", "c"),
    ("not ready", "c"),
    ("!NotReady", "abd"),
    ("Ready=True", "abd"),
    ("ready!=true", "c"),
    ("DiskPressure=False", "abcd"),
    ("pressure", ""),
    ('zone="south"', "ab"),
    ("zone!='south'", "cd"),
    ('zone in ("north")', "c"),
    ('"not yet detected"', "d"),
    ("!“Powered off”", "abc"),
    ('"powered o', "d"),
    ('"off powered"', ""),
]


@pytest.mark.parametrize(("text", "expected"), SELECTIONS)
def test_term_selects_a_node_whichever_others_there_are(modules: Modules, text: str, expected: str) -> None:
    result = modules("", "filterSubjects", SUBJECTS, text)
    assert ("".join(list(NODES)[index] for index in result["matches"]), result["note"]) == (expected, "")
    alone = [modules("", "filterSubjects", [subject], text)["matches"] for subject in SUBJECTS]
    assert "".join(name for name, matches in zip(NODES, alone, strict=True) if matches) == expected


@pytest.mark.parametrize(
    "term", ["pods>1", "=south", "!", "!zone=south", "a=b=c", "zone in south", "or north", "bay-*"]
)
def test_term_that_is_not_understood_is_named_and_selects_nothing(modules: Modules, term: str) -> None:
    result = modules("", "filterSubjects", SUBJECTS, f"ready,{term}")
    assert result["matches"] == []
    assert f'does not understand "{term}"' in result["note"]


def test_key_that_nothing_has_is_named(modules: Modules) -> None:
    result = modules("", "filterSubjects", SUBJECTS, "status!=NotReady")
    assert result == {"matches": [0, 1, 2, 3], "note": 'Nothing here has the key "status".'}
