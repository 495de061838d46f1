"""Test what a preview reports about nodes that Kestrel's model cannot represent exactly."""

from kube32_sim.features.preview.output.warnings import format_warnings
from kube32_sim.features.preview.results import CandidatePod
from kube32_sim.features.preview.scheduling.kestrel_input import load_kestrel
from kube32_sim.features.preview.source.state import ClusterState
from tests.integration.features.preview.translated import (
    TOPOLOGY_KEYS,
    affinity,
    node_object,
    on_node,
    placements,
    pod_from_kestrel,
    pod_to_translate,
    preview_errors,
    term,
)

NODE_SPEC = {"cpu": 4000, "mem": 8192, "zone": "a"}
SMALL = {"requests": {"cpu": 100, "mem": 100}}


def labeled_node(name, **labels):
    """Build a node with only the given `zone` and `hostname` topology labels."""
    keys = {"zone": TOPOLOGY_KEYS["zone"], "hostname": TOPOLOGY_KEYS["node"]}
    obj = node_object(name, NODE_SPEC)
    obj["metadata"]["labels"] = {keys[key]: value for key, value in labels.items()}
    return obj


ONE_PER_ZONE = pod_to_translate(labels={"app": "x"}, affinity=affinity(term({"app": "x"}, "zone")))
ONE_PER_NODE = pod_to_translate(labels={"app": "x"}, affinity=affinity(term({"app": "x"})))


def test_zone_terms_require_zone_label_on_every_node():
    state = ClusterState([labeled_node("n1", hostname="n1", zone="a"), labeled_node("n2", hostname="n2")], [])
    assert preview_errors(state, CandidatePod(ONE_PER_ZONE, source="app.yaml")) == [
        "no label topology.kubernetes.io/zone on node n2, but app.yaml has zone affinity terms; "
        "label every node with topology.kubernetes.io/zone (with kubectl, or in a fleet file), "
        "or use the topologyKey kubernetes.io/hostname"
    ]
    scheduler = load_kestrel(state, [CandidatePod(ONE_PER_NODE)])
    assert format_warnings(scheduler.warnings) == []


def test_hostname_terms_require_unique_hostname_labels():
    twins = ClusterState(
        [labeled_node("n1", hostname="x"), labeled_node("n2", hostname="x"), labeled_node("n3", hostname="y")], []
    )
    assert preview_errors(twins, CandidatePod(ONE_PER_NODE)) == [
        "duplicate label kubernetes.io/hostname=x on nodes n1, n2: pod default/p has hostname affinity terms"
    ]
    assert format_warnings(load_kestrel(twins, [CandidatePod(pod_to_translate())]).warnings) == []
    unnamed = ClusterState([labeled_node("n1"), labeled_node("n2", hostname="other"), labeled_node("n3")], [])
    assert format_warnings(load_kestrel(unnamed, [CandidatePod(ONE_PER_NODE)]).warnings) == [
        "no label kubernetes.io/hostname on nodes n1, n3: assuming the node name"
    ]


def test_zone_anti_affinity_is_ignored_on_node_without_zone():
    """kube-scheduler finds no topology domain for the term, not even on the pod's own node."""
    state = ClusterState([labeled_node("n", hostname="n")], [on_node(ONE_PER_ZONE, "n")])
    newcomer = pod_from_kestrel("q", {**SMALL, "labels": {"app": "x"}})
    assert placements(state, newcomer)[0].node == "n"
    zoned = ClusterState([labeled_node("n", hostname="n", zone="a")], [on_node(ONE_PER_ZONE, "n")])
    assert placements(zoned, newcomer)[0].node == ""


def test_soft_taint_warning_lists_nodes():
    nodes = [
        node_object(f"n{number}", {**NODE_SPEC, "taints": [{"key": "k", "effect": "PreferNoSchedule"}]})
        for number in range(7)
    ]
    nodes[0]["spec"]["taints"] = [{"key": "k", "value": "v", "effect": "PreferNoSchedule"}]
    assert format_warnings(load_kestrel(ClusterState(nodes, []), []).warnings) == [
        "for n0, Kestrel ignores the soft taint k=v:PreferNoSchedule",
        "for n1, n2, n3, n4, n5, n6, Kestrel ignores the soft taint k:PreferNoSchedule",
    ]


def test_pod_on_missing_node_produces_warning():
    state = ClusterState([node_object("n", NODE_SPEC)], [on_node(pod_from_kestrel("lost", SMALL), "gone")])
    assert format_warnings(load_kestrel(state, []).warnings) == [
        "pod default/lost on node gone: the pod is ignored because its node does not exist"
    ]
