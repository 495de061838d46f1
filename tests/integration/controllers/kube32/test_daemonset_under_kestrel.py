"""Test that a DaemonSet leaves out the nodes on which the scheduler would leave its pods Pending."""

import pytest

from kube32_sim import Cluster
from kube32_sim.apis.core.pod import REQUIRED
from kube32_sim.client import DAEMONSETS, NODES
from kube32_sim.scheduler.cache import HOSTNAME_LABEL
from tests.support import objects
from tests.support.explanations import explain
from tests.support.handles import BlockingClient

TAINT = {"taints": [{"key": "reserved", "effect": "NoSchedule"}]}
NOT_FIRST = {"key": HOSTNAME_LABEL, "operator": "NotIn", "values": ["cardputer-0"]}
AFFINITY = {"nodeAffinity": {REQUIRED: {"nodeSelectorTerms": [{"matchExpressions": [NOT_FIRST]}]}}}


@pytest.fixture(params=["kestrel", "kubernetes"])
def cluster(request):
    with Cluster(profile="kube32", scheduler_profile=request.param, clock="virtual", nodes="cardputer=3") as cluster:
        yield cluster


def create_agent(cluster, **spec):
    template = objects.pod_template("agent", containers=[objects.container(image="agent:1")], **spec)
    BlockingClient(cluster).create(DAEMONSETS, "default", objects.workload("agent", template=template))
    cluster.advance("10s")


def update_agent(cluster):
    patch = {"spec": {"template": {"spec": {"containers": [objects.container(image="agent:2")]}}}}
    BlockingClient(cluster).patch(DAEMONSETS, "default", "agent", patch)
    cluster.advance("2m")


def get_images(cluster):
    """Return each pod's image by its node, which is None for a pending pod."""
    return {pod["spec"].get("nodeName"): pod["spec"]["containers"][0]["image"] for pod in cluster.list("pods")}


@pytest.mark.parametrize(
    ("node_spec", "pod_spec"),
    [(TAINT, {}), ({"unschedulable": True}, {}), ({}, {"affinity": AFFINITY})],
    ids=["taint", "cordon", "affinity"],
)
def test_excluded_board_does_not_stall_an_update(cluster, node_spec, pod_spec):
    BlockingClient(cluster).patch(NODES, "", "cardputer-0", {"spec": node_spec})
    create_agent(cluster, **pod_spec)
    update_agent(cluster)
    assert get_images(cluster) == {"cardputer-1": "agent:2", "cardputer-2": "agent:2"}
    assert cluster.get("daemonset/agent")["status"]["desiredNumberScheduled"] == 2


def test_tolerated_taint_excludes_no_board(cluster):
    BlockingClient(cluster).patch(NODES, "", "cardputer-0", {"spec": TAINT})
    create_agent(cluster, tolerations=[{"key": "reserved", "operator": "Exists"}])
    assert get_images(cluster).keys() == {"cardputer-0", "cardputer-1", "cardputer-2"}


def test_running_pod_survives_a_no_schedule_taint_until_it_is_outdated(cluster):
    create_agent(cluster)
    BlockingClient(cluster).patch(NODES, "", "cardputer-0", {"spec": TAINT})
    cluster.advance("1m")
    assert get_images(cluster)["cardputer-0"] == "agent:1"
    assert cluster.get("daemonset/agent")["status"]["numberMisscheduled"] == 1
    update_agent(cluster)
    assert get_images(cluster) == {"cardputer-1": "agent:2", "cardputer-2": "agent:2"}
    BlockingClient(cluster).patch(NODES, "", "cardputer-0", {"spec": {"taints": None}})
    cluster.advance("10s")
    assert get_images(cluster)["cardputer-0"] == "agent:2"


def test_why_names_the_taint_that_leaves_no_node(cluster):
    for number in range(3):
        BlockingClient(cluster).patch(NODES, "", f"cardputer-{number}", {"spec": TAINT})
    create_agent(cluster)
    assert explain(cluster, "DaemonSet", "agent")["problems"] == [
        "no node is eligible: the pods do not tolerate the taint reserved:NoSchedule"
    ]


def test_default_profile_still_ignores_taints_and_affinity():
    with Cluster(clock="virtual", nodes="cardputer=2") as cluster:
        BlockingClient(cluster).patch(NODES, "", "cardputer-1", {"spec": TAINT})
        create_agent(cluster, affinity=AFFINITY)
        assert get_images(cluster).keys() == {"cardputer-0", "cardputer-1"}


@pytest.mark.parametrize("taints", [{}, TAINT], ids=["untainted", "tainted"])
def test_cordoned_board_keeps_its_outdated_pod_until_it_is_uncordoned(cluster, taints):
    create_agent(cluster)
    cluster.patch("node/cardputer-0", {"spec": {"unschedulable": True, **taints}})
    update_agent(cluster)
    assert get_images(cluster) == {"cardputer-0": "agent:1", "cardputer-1": "agent:2", "cardputer-2": "agent:2"}
    cluster.patch("node/cardputer-0", {"spec": {"unschedulable": None, "taints": None}})
    cluster.advance("1m")
    assert get_images(cluster)["cardputer-0"] == "agent:2"
