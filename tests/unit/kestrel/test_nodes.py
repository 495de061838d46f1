"""Test the node table and its change journal."""

from dataclasses import replace

from kube32_sim.kestrel import nodes
from kube32_sim.kestrel.bindings import Bindings
from kube32_sim.kestrel.models import Node
from kube32_sim.kestrel.nodes import NodeTable
from kube32_sim.kestrel.policies import KESTREL


def node(name, free=(5, 5), **labels):
    return Node(name, "z", labels, (), (9, 9), free)


def test_journal_lists_each_changed_node_once():
    table = NodeTable(KESTREL)
    table.put(node("a"))
    table.put(node("b"))
    start = table.position
    assert list(table.list_changed_since(start)) == []
    table.reserve(table.nodes["b"], (1, 2))
    table.release(table.nodes["b"], (1, 0))
    table.put(node("a", (1, 1)))
    table.drop("a")
    assert list(table.list_changed_since(start)) == ["b", "a"]
    assert table.nodes["b"].free == (5, 3)


def test_unchanged_put_is_not_journaled():
    table = NodeTable(KESTREL)
    table.put(node("a"))
    position, layout = table.position, table.layout
    table.put(node("a"))
    assert (table.position, table.layout) == (position, layout)
    table.put(node("a", (4, 4)))
    assert (table.position, table.layout) == (position + 1, layout)


def test_adding_or_removing_node_increments_layout_version():
    table = NodeTable(KESTREL)
    table.put(node("a"))
    assert table.layout == 1
    table.drop("a")
    table.drop("a")
    assert table.layout == 2


def test_journal_size_is_limited():
    table = NodeTable(KESTREL)
    table.put(node("a"))
    start = table.position
    for _ in range(4000):
        table.reserve(table.nodes["a"], (0, 0))
    assert table.list_changed_since(start) is None
    assert len(table._journal) < 2000
    assert list(table.list_changed_since(table.position - 1)) == ["a"]


def test_changed_since_returns_all_changes_or_none(monkeypatch):
    monkeypatch.setattr(nodes, "JOURNAL_SLACK", 6)
    table = NodeTable(KESTREL)
    for name in "abc":
        table.put(node(name))
    changes = list("abc")
    for number in range(60):
        changes.append("abc"[number % 3])
        table.reserve(table.nodes[changes[-1]], (0, 0))
        assert table.position == len(changes)
        for position in range(len(changes) + 1):
            changed = table.list_changed_since(position)
            assert changed is None or list(changed) == list(dict.fromkeys(changes[position:]))
        assert table.list_changed_since(max(0, len(changes) - 5)) is not None
    assert table.list_changed_since(0) is None


def test_zone_change_increments_layout_version():
    table = NodeTable(KESTREL)
    table.put(node("a"))
    layout = table.layout
    table.put(replace(node("a"), zone="y"))
    assert table.layout == layout + 1


def test_label_candidates_use_rarest_label():
    table = NodeTable(KESTREL)
    table.put(node("a", os="linux", gpu="yes"))
    table.put(node("b", os="linux"))
    assert table.find_label_candidates((("os", "linux"), ("gpu", "yes"))) == {"a"}
    assert table.find_label_candidates((("os", "linux"), ("tpu", "yes"))) == set()
    table.put(node("a", os="linux"))
    assert table.find_label_candidates((("gpu", "yes"),)) == set()
    table.drop("b")
    assert table.find_label_candidates((("os", "linux"),)) == {"a"}


def test_bindings_add_and_remove_nodes_in_their_table():
    bindings = Bindings(KESTREL)
    bindings.put_node(node("a"))
    assert bindings.table.nodes == {"a": node("a")}
    bindings.drop_node("a")
    assert bindings.table.nodes == {}
