"""Test what a preview says when the pods that the cluster depends on stop."""

import pytest

from tests.integration.features.preview.exports import (
    DRIVER,
    bound_claim,
    control_plane,
    failing,
    mounting,
    restarted,
    running,
    service,
    storage_object,
    webhook,
    workload,
)
from tests.integration.features.preview.helpers import (
    DRAIN,
    NODES,
    SURVIVE,
    machine,
    named,
    requesting,
    status_of,
    unready_machine,
)
from tests.support import objects
from tests.support.crds import definition_manifest
from tests.support.objects import named_pod

ONLY_WEB = {"objectSelector": {"matchLabels": {"app": "web"}}}
BACKEND = {"service": {"namespace": "default", "name": "api"}}
API_SERVICE = named(
    "apiregistration.k8s.io/v1",
    "APIService",
    "v1.example.com",
    spec={"group": "example.com", "version": "v1", **BACKEND},
)
CONVERTED = definition_manifest("widgets", "Widget", group="example.org")
CONVERTED["spec"]["conversion"] = {"strategy": "Webhook", "webhook": {"clientConfig": BACKEND}}
CSI_SIDECAR = [objects.container(name="csi-attacher")]


@pytest.mark.parametrize("question", [DRAIN, SURVIVE])
@pytest.mark.parametrize(
    ("nodes", "fields", "code", "is_interrupted"),
    [("a", {}, 1, False), ("ab", {}, 0, False), ("a", {"failurePolicy": "Ignore"}, 0, True), ("a", ONLY_WEB, 0, True)],
    ids=["deadlock", "second replica", "fails open", "exempts itself"],
)
def test_webhook_without_a_ready_pod_rejects_replacements(preview_files, question, nodes, fields, code, is_interrupted):
    existing = [*NODES, *running("hook", nodes), *running("web", "a"), service("hook"), webhook("hook", **fields)]
    result = preview_files(existing, [], *question)
    assert result.exit_code == code
    assert ("until a replacement has started" in result.stderr) == is_interrupted


def test_pods_that_need_a_stranded_webhook_are_stranded_too(preview_files):
    hook = running("hook", "a", nodeSelector={"kubernetes.io/hostname": "a"})
    existing = [*NODES, *hook, *running("web", "a"), service("hook"), webhook("hook", **ONLY_WEB)]
    result = preview_files(existing, [], *DRAIN)
    assert sorted(status_of(result)["drain"]["stranded"]) == ["default/hook-0", "default/web-0"]
    assert "no ready pod would remain for Service default/hook" in result.stderr


def test_evictions_that_fail_while_their_webhook_moves_are_named(passing_preview):
    existing = [*NODES, *running("app", "a"), *running("hook", "a"), service("hook"), webhook("hook", "pods/eviction")]
    assert "would reject the eviction of Pod/app-0" in passing_preview(existing, [], *DRAIN)


def test_rejected_cordon_ends_the_drain(failing_preview):
    existing = [*NODES, *failing("hook", "b"), service("hook"), webhook("hook", "nodes", "UPDATE")]
    assert "node a could not be cordoned" in failing_preview(existing, [], *DRAIN)


def test_recreating_a_webhook_that_admits_its_own_pods_fails(preview_files):
    hook = running("hook", "a")
    update = restarted(hook[0])
    assert preview_files([*NODES, *hook, service("hook"), webhook("hook")], [update]).exit_code == 0
    update["spec"]["strategy"] = {"type": "Recreate"}
    assert preview_files([*NODES, *hook, service("hook"), webhook("hook")], [update]).exit_code == 1


@pytest.mark.parametrize(
    ("existing", "manifests", "problem"),
    [
        ([service("other"), webhook("hook")], [workload("web")], "does not exist"),
        ([], [workload("hook"), service("hook"), webhook("hook")], "has no ready pod"),
    ],
    ids=["partial export", "being installed"],
)
def test_webhook_that_is_only_probably_down_gets_a_warning(passing_preview, existing, manifests, problem):
    err = passing_preview([*NODES, *existing], manifests)
    assert f'default/hook {problem}, admission webhook "hook.example.com" may reject' in err


def test_webhooks_that_were_not_called_share_one_warning(preview_files):
    hooks = [webhook(name, "*", "*") for name in ("one", "two", "three")]
    (warning,) = status_of(preview_files([*NODES, *hooks], [workload("web")]))["warnings"]
    assert "were not called, and may change or reject Deployment/web" in warning
    assert all(f'"{name}.example.com"' in warning for name in ("one", "two", "three"))


@pytest.mark.parametrize(("nodes", "is_named"), [("aa", True), ("ab", False)])
@pytest.mark.parametrize(
    ("others", "spec", "name"),
    [
        ([service("api"), API_SERVICE], {}, "Service default/api (aggregated API v1.example.com)"),
        ([service("api"), CONVERTED], {}, "Service default/api (conversion webhook of widgets.example.org)"),
        ([service("api", type="LoadBalancer")], {}, "Service default/api (load balancer)"),
        ([], {"containers": CSI_SIDECAR}, "Deployment default/api (CSI controller)"),
    ],
)
def test_backend_that_loses_all_its_pods_is_named(passing_preview, others, spec, name, nodes, is_named):
    err = passing_preview([*NODES, *running("api", nodes, **spec), *others], [], *DRAIN)
    assert (name in err) == is_named


def test_dns_is_recognized_without_its_service(passing_preview):
    dns = running("coredns", "a", "DaemonSet", "kube-system", nodeSelector={"kubernetes.io/hostname": "a"})
    dns[1]["metadata"]["labels"]["k8s-app"] = "kube-dns"
    err = passing_preview([*NODES, *dns], [], *SURVIVE)
    assert "no ready pod would remain for Service kube-system/kube-dns (cluster DNS) after losing a" in err


def test_scaling_a_backend_to_zero_is_named(passing_preview):
    err = passing_preview([*NODES, *running("api", "a"), service("api"), API_SERVICE], [workload("api", 0)])
    assert "no ready pod would remain for Service default/api" in err


@pytest.mark.parametrize(("drivers", "is_named"), [([], True), ([{"name": DRIVER, "nodeID": "b"}], False)])
def test_node_without_the_csi_driver_is_named(passing_preview, drivers, is_named):
    csi_node = storage_object("CSINode", "b", spec={"drivers": drivers})
    err = passing_preview([*NODES, csi_node, *bound_claim(), *running("db", "a", **mounting())], [], *DRAIN)
    assert (f"the CSI driver {DRIVER} is not registered" in err) == is_named


def test_object_of_an_aggregated_api_is_not_rejected_as_unknown(passing_preview):
    gadget = named("example.com/v1", "Gadget", "g")
    assert "an aggregated API server handles it" in passing_preview([*NODES, API_SERVICE, CONVERTED], [gadget])


def test_explain_does_not_suggest_deleting_the_last_pod_of_a_backend(preview_files):
    api = running("api", "a", containers=requesting("3"))
    pod = named_pod("p", containers=requesting("2"))
    for others, is_suggested in (([], True), ([service("api"), API_SERVICE], False)):
        changes = status_of(preview_files([machine("a"), *api, *others], [pod], "--explain", "p"))["changes"]
        assert any(change["kind"] == "delete" for change in changes) == is_suggested


@pytest.mark.parametrize(
    ("component", "nodes", "survives"),
    [("kube-scheduler", "ad", False), ("kube-scheduler", "ab", True), ("etcd", "ab", False), ("etcd", "abc", True)],
)
def test_no_pod_is_replaced_without_the_control_plane(preview_files, component, nodes, survives):
    existing = [*NODES, machine("c"), *running("web", "a"), *(control_plane(name, component) for name in nodes)]
    existing += [unready_machine("d"), control_plane("a", "kube-proxy")]
    result = preview_files(existing, [], *SURVIVE)
    assert status_of(result)["survival"]["survives"] == survives
    assert (f"({component}) would stop" not in result.stderr) == survives
