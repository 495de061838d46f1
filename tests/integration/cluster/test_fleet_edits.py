"""A restart on a store applies the edits of `--nodes FILE`, and keeps the rest of the cluster."""

import json
import re

import pytest

from kube32_sim import Cluster
from kube32_sim.apimachinery.leniency import LAST_APPLIED
from kube32_sim.apimachinery.meta import get_annotations, get_labels, get_name, is_condition_true
from kube32_sim.apis.core.node_state import BOARD_LABEL, CONTROL_PLANE_LABEL, WORKER_LABEL, is_node_ready
from kube32_sim.apis.sim.annotations import RUNS_AS, TAKEN_OVER
from kube32_sim.client import NODES
from kube32_sim.options import OptionError
from tests.support.fleets import described_node, write_fleet
from tests.support.handles import BlockingClient
from tests.support.objects import sized_pod, with_metadata
from tests.support.policies import binding, policy

NORTH = described_node("bay", "esp32-c3", {"zone": "north"})
SOUTH = described_node("bay", "esp32-c3", {"zone": "south"})
PUMP = described_node("pump", "esp32-s3")
DOOR = described_node("door", "esp32-c3")
TAINT = {"key": "wet", "effect": "NoSchedule"}


@pytest.fixture
def start(tmp_path):
    """Return a function that builds a cluster on the test's store, with a file of `entries` or else a `count`."""

    def build(*entries, count=2):
        nodes = write_fleet(tmp_path / "fleet.yaml", *entries) if entries else count
        return Cluster(clock="virtual", store=f"sqlite:{tmp_path}/state.db", nodes=nodes)

    return build


def observe_bay(cluster):
    """Run a cluster for a minute, and return the Node named bay."""
    with cluster as running:
        running.advance("1m")
        return running.get("node/bay")


def patch_bay(cluster, **patch):
    BlockingClient(cluster).patch(NODES, "", "bay", patch)


def describe_nodes(cluster):
    return [
        (node["metadata"]["uid"], get_labels(node), get_annotations(node).get(RUNS_AS), node["spec"])
        for node in cluster.list("nodes")
    ]


def deny_nodes(cluster, condition):
    """Make an admission policy deny the writes to Nodes that meet a CEL condition."""
    rule = {"operations": ["CREATE", "UPDATE"], "apiGroups": [""], "apiVersions": ["v1"], "resources": ["nodes"]}
    version = {"apiVersion": "admissionregistration.k8s.io/v1"}
    cluster.apply(policy(f"!({condition})", rules=[rule]) | version | {"kind": "ValidatingAdmissionPolicy"})
    cluster.apply(binding() | version | {"kind": "ValidatingAdmissionPolicyBinding"})


def replace_bay_by_a_real_board(cluster):
    """Delete the Node named bay, and create an ordinary one as `kubectl apply` does. Return its UID."""
    cluster.delete("node/bay")
    manifest = {"apiVersion": "v1", "kind": "Node", "metadata": {"name": "bay"}}
    applied = with_metadata(manifest, annotations={LAST_APPLIED: json.dumps(manifest)})
    return BlockingClient(cluster).create(NODES, "", applied)["metadata"]["uid"]


def exported_board(*, ready="True", memory="90Ki"):
    metadata = {"name": "bay", "uid": "1", "labels": {BOARD_LABEL: "cardputer"}}
    status = {"capacity": {"memory": memory}, "conditions": [{"type": "Ready", "status": ready}]}
    return NORTH | {"metadata": metadata, "status": status}


def test_edited_label_keeps_the_cordon_other_labels_and_running_pods(start):
    with start(NORTH) as cluster:
        cluster.apply(sized_pod("meter"))
        cluster.advance("1m")
        patch_bay(cluster, metadata={"labels": {"owner": "ann"}}, spec={"unschedulable": True, "taints": [TAINT]})
        before = cluster.get("pod/meter")
    with start(SOUTH) as cluster:
        cluster.advance("1m")
        node = cluster.get("node/bay")
        assert cluster.get("pod/meter") == before
    assert get_labels(node)["zone"] == "south"
    assert get_labels(node)["owner"] == "ann"
    assert node["spec"]["unschedulable"]
    assert TAINT in node["spec"]["taints"]


def test_fields_that_leave_an_entry_leave_its_node(start):
    entry = with_metadata(NORTH, annotations={RUNS_AS: "esp32-c3", "note": "old"})
    with start(entry | {"spec": {"taints": [TAINT], "unschedulable": True}}) as cluster:
        patch_bay(cluster, metadata={"labels": {"owner": "ann"}})
    node = observe_bay(start(described_node("bay", "esp32-c3")))
    assert "zone" not in get_labels(node)
    assert "note" not in get_annotations(node)
    assert list(node["spec"]) == ["providerID"]
    assert get_labels(node)["owner"] == "ann"


def test_entry_can_uncordon_its_node(start):
    with start(NORTH) as cluster:
        patch_bay(cluster, spec={"unschedulable": True})
    assert "unschedulable" not in observe_bay(start(NORTH | {"spec": {"unschedulable": False}}))["spec"]


def test_worker_can_become_the_control_plane(start):
    observe_bay(start(described_node("bay", "generic")))
    node = observe_bay(start(described_node("bay", "generic", {CONTROL_PLANE_LABEL: ""})))
    assert WORKER_LABEL not in get_labels(node)
    assert node["status"]["allocatable"]["memory"] == "1540Ki"


def test_changed_type_replaces_the_board_even_if_the_file_was_already_applied(start, caplog):
    entry = described_node("bay", "esp32-c6")
    with start(NORTH) as cluster:
        patch_bay(cluster, metadata={"annotations": {RUNS_AS: "esp32-c6"}})
    assert get_labels(observe_bay(start(entry)))[BOARD_LABEL] == "esp32-c6"
    assert "node bay is replaced, because --nodes changes its type from esp32-c3 to esp32-c6" in caplog.text


def test_export_keeps_its_edited_type_after_another_edit(start):
    export = observe_bay(start(NORTH))
    export["metadata"]["annotations"][RUNS_AS] = "esp32-c6"
    observe_bay(start(export))
    export["metadata"]["labels"]["zone"] = "south"
    assert get_labels(observe_bay(start(export)))[BOARD_LABEL] == "esp32-c6"


def test_edit_of_an_immutable_field_is_a_usage_error(start):
    observe_bay(start(NORTH))
    with pytest.raises(OptionError, match=r"spec\.providerID.*correct the file"):
        observe_bay(start(NORTH | {"spec": {"providerID": "other"}}))


def test_refused_file_changes_no_node(start):
    with start(NORTH, DOOR, PUMP) as cluster:
        patch_bay(cluster, metadata={"labels": {"owner": "ann"}}, spec={"unschedulable": True})
        before = describe_nodes(cluster)
    edited = (described_node("bay", "esp32-c6"), described_node("new", "esp32-c3"))
    with pytest.raises(OptionError, match=r"spec\.providerID.*correct the file and start again$"):
        observe_bay(start(*edited, PUMP | {"spec": {"providerID": "other"}}))
    with start(count=None) as cluster:
        assert describe_nodes(cluster) == before


def test_board_is_kept_if_its_replacement_would_be_refused(start):
    with start(NORTH) as cluster:
        deny_nodes(cluster, "request.operation == 'CREATE'")
        before = describe_nodes(cluster)
    with pytest.raises(OptionError, match="denied request"):
        observe_bay(start(described_node("bay", "esp32-c6")))
    with start(count=None) as cluster:
        assert describe_nodes(cluster) == before


def test_refused_file_does_not_switch_off_the_counted_boards(start):
    with start() as cluster:
        deny_nodes(cluster, "request.name == 'bay'")
    with pytest.raises(OptionError, match="denied request"):
        observe_bay(start(NORTH))
    with start(count=None) as cluster:
        cluster.advance("1m")
        assert [is_node_ready(node) for node in cluster.list("nodes")] == [True, True]


def test_restoring_the_file_undoes_an_edit_that_failed_halfway(start):
    with start(NORTH, PUMP) as cluster:
        deny_nodes(cluster, "request.name == 'pump' && 'zone' in object.metadata.labels && !request.dryRun")
    with pytest.raises(OptionError, match="other edits may already have been applied"):
        observe_bay(start(SOUTH, DOOR, with_metadata(PUMP, labels={"zone": "south"})))
    with start(NORTH, PUMP) as cluster:
        cluster.advance("1m")
        assert get_labels(cluster.get("node/bay"))["zone"] == "north"
        assert not is_node_ready(cluster.get("node/door"))


@pytest.mark.parametrize("text", ["{", '{"metadata": {"labels": 1}}'])
def test_edit_ignores_an_invalid_last_applied_annotation(start, text):
    with start(NORTH) as cluster:
        patch_bay(cluster, metadata={"annotations": {LAST_APPLIED: text}})
    assert get_labels(observe_bay(start(SOUTH)))["zone"] == "south"


@pytest.mark.parametrize(
    ("first", "meanwhile", "last"),
    [(NORTH, [PUMP], NORTH), (NORTH, [], NORTH), (NORTH, [PUMP], SOUTH), (exported_board(), [], exported_board())],
    ids=["another-file", "count", "edited", "export"],
)
def test_board_that_returns_to_the_file_runs_again(start, first, meanwhile, last):
    with start(first) as cluster:
        cluster.apply(sized_pod("meter"))
        cluster.advance("10s")
        patch_bay(cluster, spec={"unschedulable": True})
    assert not is_node_ready(observe_bay(start(*meanwhile)))
    with start(last) as cluster:
        cluster.advance("1m")
        assert is_node_ready(cluster.get("node/bay"))
        assert cluster.get("node/bay")["spec"]["unschedulable"]
        assert is_condition_true(cluster.get("pod/meter"), "Ready")


@pytest.mark.parametrize(
    ("entries", "count", "switched_off"),
    [
        ([], 3, []),
        ([], None, []),
        ([], 1, ["esp32-node-02"]),
        ([], "esp32-s3=1", ["esp32-node-01", "esp32-node-02"]),
        ([described_node("esp32-node-02", "cardputer")], None, ["esp32-node-01"]),
    ],
    ids=["more", "restored", "fewer", "by-type", "file"],
)
def test_counted_boards_that_other_options_switch_off_are_logged(start, caplog, entries, count, switched_off):
    with start() as cluster:
        cluster.advance("10s")
    with start(*entries, count=count) as cluster:
        logged = re.findall(r"esp32-node-\d+", caplog.text)
        cluster.advance("1m")
        assert [get_name(node) for node in cluster.list("nodes") if not is_node_ready(node)] == switched_off
    assert logged == switched_off


def test_deleted_board_is_not_logged_as_switched_off(start, caplog):
    with start() as cluster:
        cluster.fault("node/esp32-node-02")
        cluster.delete("node/esp32-node-02")
    caplog.clear()
    with start(count=1):
        assert caplog.messages == []


def test_store_starts_with_other_nodes_after_its_board_file_is_gone(start, tmp_path):
    board_file = tmp_path / "boards.toml"
    board_file.write_text('[custom]\nmemory = "256Ki"')
    with Cluster(clock="virtual", store=f"sqlite:{tmp_path}/state.db", nodes="custom=1", board_file=board_file):
        board_file.unlink()
    assert is_node_ready(observe_bay(start(NORTH)))


def test_board_that_version_0_4_0_left_switched_off_runs_again(start):
    with start(NORTH) as cluster:
        patch_bay(cluster, metadata={"annotations": {RUNS_AS: None}})
    assert is_node_ready(observe_bay(start(NORTH)))


def test_board_that_was_given_back_to_its_own_kubelet_is_not_taken_again(start):
    with start(exported_board()) as cluster:
        patch_bay(cluster, metadata={"annotations": {RUNS_AS: None, TAKEN_OVER: None}})
    assert RUNS_AS not in get_annotations(observe_bay(start(exported_board())))


@pytest.mark.parametrize("entry", [NORTH, SOUTH, PUMP], ids=["unchanged", "edited", "removed"])
def test_real_board_that_has_taken_the_name_of_an_entry_is_left_alone(start, caplog, entry):
    with start(NORTH) as cluster:
        uid = replace_bay_by_a_real_board(cluster)
    node = observe_bay(start(entry))
    assert node["metadata"]["uid"] == uid
    assert RUNS_AS not in get_annotations(node)
    assert "switched off" not in caplog.text


def test_new_entry_with_the_name_of_a_real_board_is_logged_and_skipped(start, caplog):
    with start(count=0) as cluster:
        uid = cluster.apply({"apiVersion": "v1", "kind": "Node", "metadata": {"name": "bay"}})[0]["metadata"]["uid"]
    assert observe_bay(start(NORTH))["metadata"]["uid"] == uid
    assert "node bay is not simulated, so its entry in --nodes is ignored" in caplog.text


def test_export_that_returns_with_another_type_is_replaced(start):
    observe_bay(start(exported_board()))
    observe_bay(start(PUMP))
    assert get_labels(observe_bay(start(NORTH)))[BOARD_LABEL] == "esp32-c3"


def test_newer_export_updates_the_resources_and_health_of_the_same_node(start):
    before = observe_bay(start(exported_board(ready="Unknown")))
    node = observe_bay(start(exported_board(memory="100Ki")))
    assert node["metadata"]["uid"] == before["metadata"]["uid"]
    assert node["status"]["capacity"] == {"memory": "100Ki"}
    assert is_node_ready(node)
