"""Test what a preview says about internal Services, Gateway routes and the kinds that it may not list."""

import re
from copy import deepcopy

import pytest

from kube32_sim import Cluster
from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.client.http import HttpClient
from kube32_sim.features.preview.resource import PreviewResource
from tests.integration.features.preview.exports import (
    build_object,
    failing,
    restarted,
    running,
    service,
    updated,
    webhook,
    workload,
    write_export,
)
from tests.integration.features.preview.helpers import DRAIN, NODES, SURVIVE, machine, requesting, status_of
from tests.support import crds, objects
from tests.support.objects import named_pod

ON_A = {"nodeSelector": {"kubernetes.io/hostname": "a"}}
API_ON_A = [*NODES, *running("api", "a"), service("api")]
RELABELED_SERVICE = updated(service("api"), "metadata", labels={"chart": "2"})
ENDPOINTS = objects.manifest("Endpoints", "api")
GATEWAY = "gateway.networking.k8s.io"
INTERRUPTED = "internal Services would have no endpoints until a new pod is ready: default/api"
DOWN = "no ready pod would remain for Service default/api"
DISCONNECTED = DOWN + ": check its selector {} against the pods' labels"


def route(kind="HTTPRoute", version="v1", /, **reference):
    return build_object(f"{GATEWAY}/{version}", kind, "shop", rules=[{"backendRefs": [{"name": "api", **reference}]}])


def definition(group, kind, version="v1"):
    crd = crds.definition_manifest(f"{kind.lower()}s", kind, crds.version(version), group=group)
    return updated(crd, "metadata", annotations={"api-approved.kubernetes.io": "unapproved"})


@pytest.mark.parametrize("question", [DRAIN, SURVIVE])
@pytest.mark.parametrize(("nodes", "expected"), [("aa", [f"{INTERRUPTED}, default/api-metrics"]), ("ab", [])])
def test_internal_services_are_named_if_all_their_pods_move(passing_preview, question, nodes, expected):
    existing = [*NODES, *running("api", nodes), service("api"), service("api-metrics", "api")]
    err = passing_preview(existing, [], *question)
    assert re.findall("Warning: (.*)", err) == expected


@pytest.mark.parametrize(("strategy", "warnings"), [("Recreate", [INTERRUPTED]), ("RollingUpdate", None)])
def test_internal_service_is_named_if_a_rollout_interrupts_it(preview_files, strategy, warnings):
    manifests = [RELABELED_SERVICE, updated(restarted(workload("api")), "spec", strategy={"type": strategy})]
    assert status_of(preview_files(API_ON_A, manifests)).get("warnings") == warnings


@pytest.mark.parametrize(
    ("manifests", "question", "exit_code"), [([workload("api", 0)], (), 0), ([], DRAIN, 1), ([], SURVIVE, 1)]
)
def test_internal_service_is_named_if_its_pods_are_lost(preview_files, manifests, question, exit_code):
    result = preview_files([*NODES, *running("api", "a", **ON_A), service("api")], manifests, *question)
    # Scaling to zero is deliberate, so it does not make the answer no.
    assert result.exit_code == exit_code
    assert f"Warning: {DOWN}" in result.stderr


def test_service_of_a_daemon_set_on_one_node_is_named_if_that_node_fails(passing_preview):
    existing = [*NODES, *running("api", "a", "DaemonSet", **ON_A), service("api")]
    assert f"{DOWN} after losing a" in passing_preview(existing, [], *SURVIVE)


@pytest.mark.parametrize(
    ("app", "code", "warnings"),
    [
        ("typo", 1, [DISCONNECTED.format("app=typo")]),
        ("broken", 1, [DISCONNECTED.format("app=broken")]),
        ("new", 0, [INTERRUPTED]),
        ("green", 0, None),
    ],
)
def test_changed_selector_fails_unless_it_matches_a_ready_pod(preview_files, app, code, warnings):
    existing = [*NODES, *running("api", "a"), *running("green", "a"), *failing("broken", "a"), service("api")]
    result = preview_files(existing, [service("api", app), workload("new")])
    assert result.exit_code == code
    assert status_of(result).get("warnings") == warnings


@pytest.mark.parametrize("question", [DRAIN, SURVIVE, ("--nodes-needed",), ("--explain", "api-1")])
def test_selector_typo_fails_with_a_further_question(failing_preview, question):
    err = failing_preview(API_ON_A, [service("api", "typo"), restarted(workload("api"))], *question)
    assert f"kube32-sim: {DOWN}" in err


@pytest.mark.parametrize(
    ("profile", "spec", "others", "exit_code", "message"),
    [
        ("kube32", {}, [], 1, f"{DOWN}: the manifest removes its selector"),
        ("kubernetes", {}, [], 1, f"{DOWN}: the manifest removes its selector"),
        ("kubernetes", {}, [ENDPOINTS], 0, "Warning: Endpoints/api: v1 Endpoints is deprecated"),
        ("kubernetes", {"type": "ExternalName", "externalName": "example.com"}, [], 0, ""),
    ],
)
def test_removed_selector_fails_without_another_target(preview_files, profile, spec, others, exit_code, message):
    manifests = [objects.with_kind("Service", objects.service("api", None, ports=[{"port": 443}], **spec)), *others]
    result = preview_files(API_ON_A, manifests, "--profile", profile)
    assert result.exit_code == exit_code
    assert message in result.stderr


def test_losing_a_label_that_a_program_has_set_is_only_a_warning(preview_files):
    deployment, pod = running("api", "a")
    pod["metadata"]["labels"] = {"app": "api", "role": "primary"}
    existing = [*NODES, deployment, pod, updated(service("api"), "spec", selector={"role": "primary"})]
    result = preview_files(existing, [restarted(deployment)])
    assert result.exit_code == 0
    assert status_of(result)["warnings"] == [DOWN]


@pytest.mark.parametrize("replicas", [1, 2])
def test_rollout_fails_if_new_pods_lack_the_label_of_their_service(preview_files, replicas):
    api = running("api", "ab")
    for pod in (api[0]["spec"]["template"], *api[1:]):
        pod["metadata"]["labels"] = {"app": "api", "version": "1"}
    update = updated(deepcopy(api[0]), "spec", replicas=replicas)
    update["spec"]["template"]["metadata"]["labels"]["version"] = "2"
    existing = [*NODES, *api, updated(service("api"), "spec", selector={"version": "1"})]
    result = preview_files(existing, [update])
    assert result.exit_code == 1
    assert status_of(result)["warnings"] == [DISCONNECTED.format("version=1")]


@pytest.mark.parametrize(
    ("existing", "manifests", "question", "is_named"),
    [
        ([], [workload("typo")], (), True),
        (running("other", "a"), [], (), True),
        ([], [], (), False),
        ([], [workload("api")], (), False),
        (running("other", "a"), [workload("api", 0)], (), False),
        (running("other", "a"), [workload("api")], ("--how-many",), False),
        ([*running("other", "a"), service("api")], [], (), False),
    ],
    ids=["typo", "alone", "pods unknown", "matches", "scaled to zero", "how many", "unmatched before"],
)
def test_new_selector_is_named_if_it_matches_nothing(passing_preview, existing, manifests, question, is_named):
    err = passing_preview([*NODES, *existing], [RELABELED_SERVICE, *manifests], *question)
    assert ("no pod or workload matches the selector of Service default/api" in err) == is_named


def test_explain_may_suggest_deleting_the_last_pod_of_an_internal_service(preview_files):
    existing = [machine("a"), *running("api", "a", containers=requesting("3")), service("api")]
    result = preview_files(existing, [named_pod("p", containers=requesting("2"))], "--explain", "p")
    changes = status_of(result)["changes"]
    assert "delete" in [change["kind"] for change in changes]


@pytest.mark.parametrize(
    ("existing", "manifests", "is_named"),
    [
        ([route()], [], True),
        ([updated(route(namespace="default"), "metadata", namespace="edge")], [], True),
        ([route()], [definition(GATEWAY, "HTTPRoute"), updated(route(name="b"), "metadata", name="b")], True),
        ([definition(GATEWAY, "HTTPRoute")], [route()], True),
        ([updated(route(), "spec", rules=5)], [], False),
        ([updated(route(), "spec", rules=[{"backendRefs": [None, "a", {"name": []}, {"name": "api"}]}])], [], True),
        ([route(weight=0)], [], False),
        ([route(kind="Bucket")], [], False),
        ([definition(GATEWAY, "HTTPRoute"), route()], [], True),
        ([definition(GATEWAY, "HTTPRoute"), route()], [route(name="green")], False),
    ],
)
def test_route_is_named_if_it_sends_traffic_to_a_stopped_service(preview_files, existing, manifests, is_named):
    warnings = status_of(preview_files([*API_ON_A, *existing], [workload("api", 0), *manifests])).get("warnings")
    assert warnings == [f"{DOWN} (HTTPRoute shop)" if is_named else DOWN]


def test_service_that_is_exposed_and_broken_at_once_is_named(failing_preview):
    assert f"{DOWN} (external IP)" in failing_preview(API_ON_A, [service("api", "typo", externalIPs=["192.0.2.1"])])


@pytest.mark.parametrize(("routes", "is_named"), [([], True), ([route()], False)])
def test_service_without_ready_pods_is_named_if_it_gets_a_route(passing_preview, routes, is_named):
    existing = [*NODES, *failing("api", "a"), service("api"), definition(GATEWAY, "HTTPRoute"), *routes]
    assert ("traffic would be sent where no pod is ready" in passing_preview(existing, [route()])) == is_named


@pytest.mark.parametrize("added", [[], [{"name": "metrics", "containerPort": 9153}]])
def test_update_keeps_ports_that_differ_only_in_their_protocol(preview_files, added):
    ports = [{"name": "udp", "containerPort": 53, "protocol": "UDP"}, {"name": "tcp", "containerPort": 53}]
    existing = running("dns", "a", containers=[objects.container(ports=ports)])
    update = workload("dns", containers=[objects.container(ports=ports + added)])
    result = preview_files([*NODES, *existing], [update])
    assert result.exit_code == 0
    assert len(status_of(result)["placements"]) == len(added)


def test_workload_of_a_gitops_tool_gets_no_warning(preview_files):
    deployment, pod = running("api", "a")
    tracked = updated(
        deployment,
        "metadata",
        labels={"kustomize.toolkit.fluxcd.io/name": "apps"},
        annotations={"argocd.argoproj.io/tracking-id": "shop:apps/Deployment:default/api"},
    )
    assert "warnings" not in status_of(preview_files([*NODES, tracked, pod], [restarted(deployment)]))


# Running clusters

API = workload("api", containers=[objects.container(readinessProbe={"tcpSocket": {"port": 80}})])
STOPPED = updated(API, "spec", replicas=0)


@pytest.fixture
def cluster():
    with Cluster(profile="kubernetes", clock="virtual") as cluster:
        install(cluster, API, service("api"))
        yield cluster


def install(cluster, *items):
    for obj in items:
        cluster.apply(obj)
        cluster.advance(15)


@pytest.fixture(params=["command", "API"])
def list_warnings(request, cluster, tmp_path, run_cli, monkeypatch):
    """Return a function that previews a manifest on the cluster, as a user who may not list the `denied` plurals."""
    original = HttpClient.list

    def run_command(manifest, denied=""):
        async def list_unless_denied(self, resource, *args, **options):
            if resource.plural in denied.split():
                raise ApiError(403, "Forbidden", "forbidden")
            return await original(self, resource, *args, **options)

        monkeypatch.setattr(HttpClient, "list", list_unless_denied)
        result = run_cli("preview", "--server", cluster.url, "-f", write_export(tmp_path / "app.json", [manifest]))
        return result.stderr.splitlines()

    def call_api(manifest, denied=""):
        monkeypatch.setattr(
            PreviewResource, "_may_list", lambda self, write, kind, namespace: kind.plural not in denied.split()
        )
        preview = build_object("sim.kube32.io/v1alpha1", "SchedulingPreview", "p", objects=[manifest])
        return cluster.create(preview)["status"].get("warnings", [])

    return run_command if request.param == "command" else call_api


def test_routes_are_read_in_the_version_that_the_cluster_serves(cluster, list_warnings):
    definitions = [definition(GATEWAY, "HTTPRoute"), definition(GATEWAY, "TCPRoute", "v1alpha2")]
    install(cluster, *definitions, route("TCPRoute", "v1alpha2"))
    assert [text.endswith(f"{DOWN} (TCPRoute shop)") for text in list_warnings(STOPPED)] == [True]


def test_unreadable_kinds_that_only_show_risks_share_one_note(cluster, list_warnings):
    install(cluster, definition("autoscaling.k8s.io", "VerticalPodAutoscaler"))
    (note,) = list_warnings(restarted(API), "ingresses leases verticalpodautoscalers")
    assert "ingresses, verticalpodautoscalers, leases: not checked, because they cannot be read" in note
    assert list_warnings(restarted(API)) == []


@pytest.mark.parametrize("list_warnings", ["command"], indirect=True)
def test_simulator_kind_is_not_requested_from_a_server_without_its_group(list_warnings, monkeypatch):
    assert list_warnings(restarted(API), "containerbehaviors")
    original = HttpClient.request

    async def hide_group(self, method, path, *args, **options):
        result = await original(self, method, path, *args, **options)
        if path == "/apis":
            result["groups"] = [group for group in result["groups"] if group["name"] != "sim.kube32.io"]
        return result

    monkeypatch.setattr(HttpClient, "request", hide_group)
    assert list_warnings(restarted(API), "containerbehaviors") == []


@pytest.mark.parametrize("list_warnings", ["command"], indirect=True)  # The API always reads these kinds.
def test_many_unreadable_kinds_share_one_warning(list_warnings):
    (warning,) = list_warnings(named_pod("p"), "resourcequotas limitranges cronjobs")
    assert "cronjobs, limitranges, resourcequotas cannot be read" in warning


def test_unreadable_kind_is_not_named_if_it_is_not_installed(list_warnings):
    assert list_warnings(restarted(API), "verticalpodautoscalers") == []


@pytest.mark.parametrize(
    ("names", "targets", "expected", "exit_code"),
    [
        ("ab", "aa", ["because"], 1),
        ("aa", "ab", ["because"], 1),
        ("ab", "ab", ["until"], 0),
        ("aa", "aa", [], 0),
        ("ab", "cc", [], 0),
        ("aa", "ba", [], 0),
    ],
)
def test_service_port_is_named_if_a_change_leaves_its_target_port_unmatched(
    preview_files, names, targets, expected, exit_code
):
    containers = (objects.container(ports=[{"name": name, "containerPort": 80}]) for name in names)
    old, new = (running("api", "ab", containers=[container]) for container in containers)
    before, after = (updated(service("api"), "spec", ports=[{"port": 80, "targetPort": name}]) for name in targets)
    result = preview_files([*NODES, *old, before], [after, new[0]])
    assert re.findall(r"Service ports would have no endpoints,? (\w+) .* default/api:80", result.stderr) == expected
    assert result.exit_code == exit_code


def build_api(*targets, **spec):
    """Build a Deployment whose only port is named `http`, and a Service with these target ports."""
    containers = [objects.container(ports=[{"name": "http", "containerPort": 80}])]
    ports = [{"name": f"p{index}", "port": 80 + index, "targetPort": name} for index, name in enumerate(targets)]
    return [workload("api", containers=containers), updated(service("api"), "spec", ports=ports, **spec)]


def test_new_service_without_any_usable_port_is_a_no(failing_preview):
    assert "Service default/api would have no endpoints on any port" in failing_preview(NODES, build_api("htp", "tls"))


@pytest.mark.parametrize(("kind", "exit_code"), [("Mutating", 0), ("Validating", 1)])
def test_port_may_belong_to_a_sidecar_that_a_webhook_injects(preview_files, kind, exit_code):
    injector = [webhook("inject", kind=kind), service("inject"), *running("inject", "a")]
    result = preview_files([*NODES, *injector], build_api("proxy"))
    assert result.exit_code == exit_code
    assert "no ready pod has their named targetPort" in result.stderr


@pytest.mark.parametrize(
    "manifests", [build_api("htp", "http"), build_api("htp", 80), build_api("htp", clusterIP="None")]
)
def test_unused_port_of_a_service_that_can_be_reached_is_a_warning(passing_preview, manifests):
    assert 'named targetPort: default/api:80 ("htp")' in passing_preview(NODES, manifests)


@pytest.mark.parametrize(("app", "is_down", "exit_code"), [("typo", True, 1), ("new", False, 0)])
def test_how_many_fails_if_a_changed_selector_misses_the_counted_pods_too(preview_files, app, is_down, exit_code):
    result = preview_files(API_ON_A, [service("api", app), workload("new")], "--how-many")
    assert result.exit_code == exit_code
    assert (DOWN in result.stderr) == is_down
