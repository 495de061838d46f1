"""Test the causal chains for rollouts, node failures, deletions and pending pods."""

import re
from collections.abc import AsyncIterator, Sequence

import pytest

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.client import DAEMONSETS, DEPLOYMENTS, JOBS, NAMESPACES, NODES, PODS
from kube32_sim.cluster.engine import Engine
from kube32_sim.features.why.causal_chain import CausalLink, build_causal_chain
from kube32_sim.features.why.journal_index import JournalIndex
from tests.support.node_health import set_node_fault
from tests.support.objects import pod
from tests.support.scenario import FINISHES, template, workload


@pytest.fixture
async def cluster(request: pytest.FixtureRequest) -> AsyncIterator[Engine]:
    options = {"profile": request.param} if hasattr(request, "param") else {"board": "esp32-s3"}
    async with Engine(nodes=3, clock="virtual", **options) as cluster:
        yield cluster


async def list_pods(cluster: Engine, namespace: str = "default") -> list[JsonObject]:
    return (await cluster.client.list(PODS, namespace)).items


async def deploy(cluster: Engine, replicas: int = 3, namespace: str = "default") -> list[JsonObject]:
    await cluster.client.create(DEPLOYMENTS, namespace, workload("web", template("web"), replicas=replicas))
    await cluster.advance("20s")
    return await list_pods(cluster, namespace)


def chain_of(cluster: Engine, obj: JsonObject) -> list[CausalLink]:
    return build_causal_chain(JournalIndex(cluster.journal), obj["metadata"]["uid"])


def summarize(links: Sequence[CausalLink]) -> list[tuple[str, str]]:
    return [(link.about.kind, link.reason) for link in links]


def ancestor_reasons(links: Sequence[CausalLink], index: int = -1) -> list[str]:
    """Return the reasons of the causes of a link, by default the last one, nearest first."""
    reasons = []
    while links[index].cause_indexes:
        index = links[index].cause_indexes[0]
        reasons.append(links[index].reason)
    return reasons


def last_link(cluster: Engine, obj: JsonObject) -> CausalLink:
    return chain_of(cluster, obj)[-1]


async def test_chain_covers_rollout_node_failure_and_rescheduling(cluster: Engine) -> None:
    client = cluster.client
    await deploy(cluster)
    change = {"spec": {"template": template("web", "j")}}
    changed = await client.patch(DEPLOYMENTS, "default", "web", change)
    await cluster.advance("30s")
    lost = (await list_pods(cluster))[0]
    node_name = lost["spec"]["nodeName"]
    await set_node_fault(cluster, node_name, "stopped")
    await cluster.advance("400s")
    moved = await client.get(PODS, "default", lost["metadata"]["name"])
    links = chain_of(cluster, lost)
    assert summarize(links) == [
        ("Deployment", "TemplateChanged"),
        ("Pod", "OldTemplate"),
        ("Pod", "RolledOut"),
        ("Pod", "Scheduled"),
        ("Node", "FaultChanged"),
        ("Node", "LeaseExpired"),
        ("Node", "Tainted"),
        ("Pod", "Evicted"),
        ("Pod", "Scheduled"),
    ]
    assert str(links[0].revision) == changed["metadata"]["resourceVersion"]
    assert links[0].message.endswith("spec.template.spec.containers[c].image i -> j")
    assert links[2].cause_indexes == (0, 1)
    assert links[2].message.endswith(f"replaces {links[1].about.name}")
    assert ancestor_reasons(links, 8) == ["Evicted", "Tainted", "LeaseExpired", "FaultChanged"]
    assert (links[3].node, links[8].node) == (node_name, moved["spec"]["nodeName"])
    assert [index for index, link in enumerate(links) if link.node] == [3, 8]


async def test_scheduled_link_reports_score_and_runner_up(cluster: Engine) -> None:
    for name in ("a", "b", "c"):
        await cluster.client.create(PODS, "default", pod(name))
    tied, second, third = (last_link(cluster, obj).message for obj in await list_pods(cluster))
    assert re.fullmatch(r"bound to esp32-node-01 with score \d+, tied with esp32-node-02 and first by name", tied)
    assert second.startswith("bound to esp32-node-02 with score ")
    assert re.fullmatch(r"bound to esp32-node-03 with score \d+, ahead of esp32-node-01 with \d+", third)


@pytest.mark.parametrize("scheduler", ["kestrel", "kubernetes"])
async def test_preempting_scheduler_reports_runner_up_unless_node_was_nominated(scheduler: str) -> None:
    async with Engine(profile="kubernetes", scheduler_profile=scheduler, clock="virtual") as cluster:
        containers = [{"name": "app", "image": "app", "resources": {"requests": {"cpu": "3"}}}]
        messages = {}
        for name, priority in (("a", ""), ("b", ""), ("c", "system-node-critical")):
            spec = {"containers": containers, "priorityClassName": priority}
            await cluster.client.create(PODS, "default", pod(name, spec=spec))
            await cluster.advance(60)
            messages[name] = last_link(cluster, (await list_pods(cluster))[-1]).message
    assert "tied with linux-1" in messages["a"]
    assert messages["b"].endswith("the only feasible node")
    assert messages["c"] in ("bound to linux-0", "bound to linux-1")


async def test_scheduled_link_reports_only_feasible_node(cluster: Engine) -> None:
    spec = {"nodeSelector": {"kubernetes.io/hostname": "esp32-node-03"}}
    obj = await cluster.client.create(PODS, "default", pod("a", spec=spec))
    assert last_link(cluster, obj).message.endswith(", the only feasible node")


@pytest.mark.parametrize("cluster", ["kubernetes"], indirect=True)
async def test_failed_scheduling_is_linked_to_pod_creation(cluster: Engine) -> None:
    obj = await cluster.client.create(PODS, "default", pod("a", spec={"nodeSelector": {"new": "yes"}}))
    await cluster.advance("1s")
    _, failure = chain_of(cluster, obj)
    assert (failure.reason, failure.cause_indexes) == ("FailedScheduling", (0,))
    assert failure.message.startswith("unschedulable: 0/3 nodes are available")


async def test_chain_includes_failed_scheduling_before_success(cluster: Engine) -> None:
    obj = await cluster.client.create(PODS, "default", pod("a", spec={"nodeSelector": {"new": "yes"}}))
    await cluster.advance("5s")
    await cluster.client.patch(NODES, "", "esp32-node-02", {"metadata": {"labels": {"new": "yes"}}})
    await cluster.advance("20s")
    links = chain_of(cluster, obj)
    assert [link.reason for link in links] == ["Created", "FailedScheduling", "Scheduled"]
    assert "didn't match Pod's node affinity/selector" in links[1].message
    assert links[2].node == "esp32-node-02"


async def test_external_binding_is_attributed_to_its_user(cluster: Engine) -> None:
    obj = await cluster.client.create(PODS, "default", pod("a", spec={"nodeSelector": {"no": "match"}}))
    target = {"metadata": {"name": "a"}, "target": {"kind": "Node", "name": "esp32-node-03"}}
    await cluster.client.create(PODS, "default", target, subresource="binding", name="a")
    link = last_link(cluster, obj)
    assert (link.reason, link.node, link.actor) == ("Bound", "esp32-node-03", "system:admin")
    assert ancestor_reasons(chain_of(cluster, obj)) == ["FailedScheduling", "Created"]


async def test_spec_node_name_appears_as_a_link(cluster: Engine) -> None:
    obj = await cluster.client.create(PODS, "default", pod("a", spec={"nodeName": "esp32-node-03"}))
    assert [(link.reason, link.node) for link in chain_of(cluster, obj)] == [
        ("Created", ""),
        ("NodeNamed", "esp32-node-03"),
    ]


async def test_replacement_pod_links_to_client_deletion(cluster: Engine) -> None:
    first = (await deploy(cluster))[0]
    await cluster.client.delete(PODS, "default", first["metadata"]["name"])
    await cluster.advance("20s")
    deleted_chain = chain_of(cluster, first)
    assert [link.reason for link in deleted_chain[-2:]] == ["Deleted", "Removed"]
    assert deleted_chain[-2].message == "deleted by kube32-sim as system:admin"
    assert deleted_chain[-1].message.endswith(f"kubelet of {first['spec']['nodeName']} after its containers stopped")
    assert ancestor_reasons(deleted_chain) == ["Deleted"]
    newest = max(await list_pods(cluster), key=lambda obj: int(obj["metadata"]["creationTimestamp"][-3:-1]))
    links = chain_of(cluster, newest)
    assert summarize(links) == [("Pod", "Deleted"), ("Pod", "Missing"), ("Pod", "Scheduled")]
    assert links[1].message.endswith(f"replaces {first['metadata']['name']}")


async def test_deletion_is_traced_to_scale_down(cluster: Engine) -> None:
    original = await deploy(cluster)
    await cluster.client.patch(DEPLOYMENTS, "default", "web", {"spec": {"replicas": 2}}, subresource="scale")
    await cluster.advance("20s")
    remaining = {obj["metadata"]["uid"] for obj in await list_pods(cluster)}
    (deleted,) = [obj for obj in original if obj["metadata"]["uid"] not in remaining]
    links = chain_of(cluster, deleted)
    assert ancestor_reasons(links) == ["ScaledDown", "Scaled"]
    assert "spec.replicas 3 -> 2" in next(link.message for link in links if link.reason == "Scaled")


async def test_node_changes_are_described_with_old_and_new_values(cluster: Engine) -> None:
    node = await cluster.client.patch(NODES, "", "esp32-node-02", {"spec": {"unschedulable": True}})
    taint = {"key": "room", "value": "lab", "effect": "NoSchedule"}
    await cluster.client.patch(NODES, "", "esp32-node-02", {"spec": {"taints": [taint]}})
    await cluster.client.patch(NODES, "", "esp32-node-02", {"metadata": {"labels": {"not": "recorded"}}})
    assert [(link.reason, link.message.partition(": ")[2]) for link in chain_of(cluster, node)[1:]] == [
        ("CordonChanged", "spec.unschedulable false -> true"),
        ("TaintsChanged", "spec.taints (none) -> room=lab:NoSchedule"),
    ]


async def test_deletion_is_traced_to_deleted_owner(cluster: Engine) -> None:
    original = await deploy(cluster)
    await cluster.client.delete(DEPLOYMENTS, "default", "web")
    await cluster.advance("20s")
    links = chain_of(cluster, original[0])
    assert ancestor_reasons(links) == ["OwnerGone", "Deleted"]
    assert links[-3].about.kind == "Deployment"


async def test_deletion_is_traced_to_deleted_namespace(cluster: Engine) -> None:
    await cluster.client.create(NAMESPACES, "", {"metadata": {"name": "shop"}})
    original = await deploy(cluster, namespace="shop")
    await cluster.client.delete(NAMESPACES, "", "shop")
    await cluster.advance("60s")
    links = chain_of(cluster, original[0])
    reasons = ancestor_reasons(links)
    assert reasons[-1] == "Deleted"
    assert "NamespaceDeleted" in reasons
    assert next(link for link in links if link.about.kind == "Namespace").about.name == "shop"


async def test_deletion_is_traced_to_eviction_request(cluster: Engine) -> None:
    first = (await deploy(cluster))[0]
    eviction = {"metadata": {"name": first["metadata"]["name"], "namespace": "default"}}
    await cluster.client.create(PODS, "default", eviction, subresource="eviction", name=first["metadata"]["name"])
    await cluster.advance("20s")
    assert [link.reason for link in chain_of(cluster, first)[-2:]] == ["EvictionRequested", "Removed"]


@pytest.mark.parametrize(
    ("cluster", "last"), [("kube32", "Scheduled"), ("kubernetes", "NodeGone")], indirect=["cluster"]
)
async def test_rescheduling_or_deletion_is_traced_to_deleted_node(cluster: Engine, last: str) -> None:
    node = {"metadata": {"name": "old"}, "status": {"capacity": {"memory": "1Gi"}, "allocatable": {"memory": "1Gi"}}}
    await cluster.client.create(NODES, "", node)
    obj = await cluster.client.create(PODS, "default", pod("a", spec={"nodeName": "old"}))
    await cluster.client.delete(NODES, "", "old")
    await cluster.advance("90s")
    links = chain_of(cluster, obj)
    assert links[-1].reason == last
    assert ancestor_reasons(links, [link.reason for link in links].index("NodeGone")) == ["Deleted"]


@pytest.mark.parametrize("cluster", ["kubernetes"], indirect=True)
async def test_deletion_is_traced_to_job_ttl(cluster: Engine) -> None:
    spec = {"template": template("batch", annotations=FINISHES, restartPolicy="Never"), "ttlSecondsAfterFinished": 10}
    await cluster.client.create(JOBS, "default", {"metadata": {"name": "batch"}, "spec": spec})
    await cluster.advance("3s")
    (obj,) = await list_pods(cluster)
    await cluster.advance("60s")
    links = chain_of(cluster, obj)
    assert summarize(links)[:3] == [("Job", "Created"), ("Pod", "Missing"), ("Pod", "Scheduled")]
    assert "TTLAfterFinished" in ancestor_reasons(links)


async def test_daemonset_pod_replaces_predecessor_on_same_node(cluster: Engine) -> None:
    await cluster.client.create(DAEMONSETS, "default", workload("agent", template("agent")))
    await cluster.advance("10s")
    first = await list_pods(cluster)
    await cluster.client.patch(DAEMONSETS, "default", "agent", {"spec": {"template": template("agent", "j")}})
    await cluster.advance("60s")
    by_node = {obj["spec"]["nodeName"]: obj["metadata"]["name"] for obj in first}
    for obj in await list_pods(cluster):
        creation = next(link for link in chain_of(cluster, obj) if link.about.uid == obj["metadata"]["uid"])
        assert creation.message.endswith(f"replaces {by_node[obj['spec']['nodeName']]}")


async def test_recreate_rollout_pairs_old_and_new_pods(cluster: Engine) -> None:
    deployment = workload("web", template("web"), replicas=2, strategy={"type": "Recreate"})
    await cluster.client.create(DEPLOYMENTS, "default", deployment)
    await cluster.advance("10s")
    original = {obj["metadata"]["name"] for obj in await list_pods(cluster)}
    await cluster.client.patch(DEPLOYMENTS, "default", "web", {"spec": {"template": template("web", "j")}})
    await cluster.advance("60s")
    replaced = set()
    for obj in await list_pods(cluster):
        links = chain_of(cluster, obj)
        assert links[0].reason == "TemplateChanged"
        replaced.add(next(link for link in links if link.reason == "OldTemplate").about.name)
    assert replaced == original


async def test_deletion_is_traced_to_node_power_loss() -> None:
    async with Engine(nodes="linux=3", clock="virtual") as cluster:
        original = await deploy(cluster)
        node_name = original[0]["spec"]["nodeName"]
        for fault in ("stopped", None):
            await set_node_fault(cluster, node_name, fault)
            await cluster.advance("30s")
        links = chain_of(cluster, original[0])
        assert links[-1].message == f"deleted by the kubelet of {node_name} after the node lost the pod"
        assert ancestor_reasons(links) == ["FaultChanged"]
