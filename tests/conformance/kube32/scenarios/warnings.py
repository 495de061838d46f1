"""The warnings about real boards. Each scenario provokes one, and notes what kube32 really does with that request.

Other modules show what is behind the warnings about requests that strict mode refuses, and about ignored fields.
"""

from tests.conformance.kube32.objects import (
    CONFIG_MAPS,
    DAEMON_SETS,
    DEPLOYMENTS,
    NODES,
    PODS,
    SECRETS,
    SERVICES,
    config_map,
    get_node,
    is_terminating,
    lease,
    manifest,
    node,
    pod,
    service,
    workload,
)
from tests.conformance.kube32.scenario import BEFORE_0_2, STRICT_ONLY, scenario
from tests.conformance.kube32.scenarios.strict_mode import ROLLOUTS, add_updated_node, rollout
from tests.conformance.kube32.server import WITHOUT_RETRIES, Server


@scenario(WITHOUT_RETRIES)
def unquoted_quantity(server: Server) -> None:
    server.create(NODES, node())
    response = server.post(PODS, pod("p", {"memory": "16Ki", "esp32.io/gpio": 1}))
    server.expect_warning(response, "reads it as 0", firmwares=BEFORE_0_2)
    server.note("bound to a node without pins", get_node(response.body) == "a")


@scenario(WITHOUT_RETRIES)
def lease_as_lock(server: Server) -> None:
    leases = "/apis/coordination.k8s.io/v1/namespaces/default/leases"
    server.expect_warning(
        server.post(leases, lease("lock", holderIdentity="first")), "it is no lock", firmwares=BEFORE_0_2
    )
    server.post(leases, lease("lock", holderIdentity="second"))
    server.note("holder after two creates", server.get(f"{leases}/lock")["spec.holderIdentity"])


@scenario(WITHOUT_RETRIES)
def eviction_as_dry_run(server: Server) -> None:
    server.create(NODES, node())
    server.create(PODS, pod(metadata={"annotations": {"kube32.io/migration": "Never"}}))  # kube32 calls no kubelet.
    eviction = manifest("Eviction", "p", apiVersion="policy/v1")
    server.post(f"{PODS}/p/eviction?dryRun=All", eviction)
    server.note("evicted, with dryRun in the query", is_terminating(server.get_pod("p")))
    response = server.post(f"{PODS}/p/eviction", eviction | {"deleteOptions": {"dryRun": ["All"]}})
    server.expect_warning(response, "real boards would evict the pod", firmwares=BEFORE_0_2)
    server.note("code", response.code)
    server.note("evicted, with dryRun in the body", is_terminating(server.get_pod("p")))


@scenario(WITHOUT_RETRIES)
def load_balancer(server: Server) -> None:
    response = server.post(SERVICES, service("web", {"app": "web"}, type="LoadBalancer"))
    server.expect_warning(response, "no external address")
    server.note("addresses", server.get(f"{SERVICES}/web")["status.loadBalancer.ingress"])


@scenario(modes=STRICT_ONLY)
def missing_defaults(server: Server) -> None:
    kubectl = server.build_kubectl()
    server.expect_warning(server.post(DEPLOYMENTS, workload("Deployment", "web")), "`kubectl describe`")
    server.expect_warning(
        server.post(DAEMON_SETS, workload("DaemonSet", "agent")), "`kubectl rollout status`", firmwares=BEFORE_0_2
    )
    server.settle()
    server.note("describe panics without replicas", "panic:" in kubectl.run("describe", "deployment/web").stderr)
    server.note("exit code of rollout status", kubectl.run("rollout", "status", "daemonset/agent").returncode)


@scenario(WITHOUT_RETRIES, modes=STRICT_ONLY)
def unnamed_port(server: Server) -> None:
    server.create(NODES, node())
    server.create(PODS, pod(metadata={"labels": {"app": "web"}}))
    server.report("p", "ready")
    server.create(SERVICES, service("named", {"app": "web"}))
    response = server.post(SERVICES, service("unnamed", {"app": "web"}, ports=[{"port": 7000}]))
    server.expect_warning(response, "`kubectl describe`")
    kubectl = server.build_kubectl()
    for name in ("named", "unnamed"):
        server.note(f"describe panics, {name}", "panic:" in kubectl.run("describe", f"service/{name}").stderr)


@scenario(WITHOUT_RETRIES, modes=STRICT_ONLY)
def unconverted_and_mutable_data(server: Server) -> None:
    server.expect_warning(server.post(SECRETS, manifest("Secret", "s", stringData={"key": "value"})), "stringData")
    server.note("data of a Secret with stringData", server.get(f"{SECRETS}/s")["data"])
    server.expect_warning(server.post(CONFIG_MAPS, config_map("c") | {"immutable": True}), "immutable")
    server.note("change an immutable ConfigMap", server.patch(f"{CONFIG_MAPS}/c", {"data": {"key": "new"}}).code)


@scenario(WITHOUT_RETRIES, modes=STRICT_ONLY)
def incomplete_put(server: Server) -> None:
    server.create(NODES, node())
    response = server.put(f"{NODES}/a/status", manifest("Node", "a", status=node()["status"]))
    server.expect_warning(response, "replaces the whole Node", firmwares=BEFORE_0_2)
    server.note("a Node keeps its labels", bool(server.get(f"{NODES}/a")["metadata.labels"]))
    server.create(CONFIG_MAPS, config_map("c"))
    server.expect_warning(
        server.put(f"{CONFIG_MAPS}/c", {"metadata": {"name": "c"}}), "lose these fields", firmwares=BEFORE_0_2
    )
    stored = server.get(f"{CONFIG_MAPS}/c")
    server.note("kind and namespace", [stored["kind"], stored["metadata.namespace"]])


@scenario(WITHOUT_RETRIES, modes=STRICT_ONLY)
def capitalized_watch(server: Server) -> None:
    response = server.get(f"{CONFIG_MAPS}?watch=True&timeoutSeconds=1")
    server.expect_warning(response, "only watch=true")
    server.note("the answer is a list", response["kind"] == "ConfigMapList")


@scenario(WITHOUT_RETRIES, modes=STRICT_ONLY)
def capitalized_follow(server: Server) -> None:
    server.create(NODES, node())
    server.create(PODS, pod())
    server.report("p", "succeeded")  # Otherwise, the simulator's stream would not end.
    response = server.get(f"{PODS}/p/log?follow=True")
    server.expect_warning(response, "only follow=true")
    server.note("the answer is a stream", response.headers["Transfer-Encoding"] == "chunked")


@scenario(WITHOUT_RETRIES, modes=STRICT_ONLY)
def immutable_secret(server: Server) -> None:
    server.expect_warning(server.post(SECRETS, manifest("Secret", "s", immutable=True)), "immutable")
    server.note("change it", server.patch(f"{SECRETS}/s", {"data": {"key": "AA=="}}).code)


@scenario(firmwares=("0.1",), modes=("default",))
def second_rollout(server: Server) -> None:
    add_updated_node(server)
    server.create(ROLLOUTS, rollout("v9"))
    server.wait(5)
    server.expect_warning(server.post(ROLLOUTS, rollout("v10")), "would mark this one Failed")
    server.wait(5)
    server.note("phases", [server.get(f"{ROLLOUTS}/{name}")["status.phase"] for name in ("v9", "v10")])
