"""Test RuntimeClass admission, and Pod Security for updates, namespaces and policy versions."""

import pytest

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apiserver.admission.plugins import AdmissionConfig, pod_security
from kube32_sim.apiserver.admission.plugins.pod_security import format_violations, list_forbidden_reasons
from tests.support import admission
from tests.unit.apiserver.admission.helpers import Objects, admission_error, context, mutated, pod_to_admit, validate

LABEL_PREFIX = "pod-security.kubernetes.io/"
SLOW_RUNTIME_CLASS: JsonObject = {
    "metadata": {"name": "slow"},
    "handler": "h",
    "overhead": {"podFixed": {"cpu": "100m"}},
    "scheduling": {"nodeSelector": {"a": "b"}, "tolerations": [{"key": "k", "operator": "Exists"}]},
}
CLASSES: Objects = {
    ("node.k8s.io", "runtimeclasses"): [SLOW_RUNTIME_CLASS, {"metadata": {"name": "plain"}, "handler": "h"}]
}


def test_runtime_class_adds_overhead_selector_and_tolerations() -> None:
    obj = pod_to_admit(runtimeClassName="slow", nodeSelector={"x": "y"}, overhead={"cpu": "0.1"})
    mutated(obj, context("pods", CLASSES))
    spec = obj["spec"]
    assert spec["overhead"] == {"cpu": "100m"}
    assert spec["nodeSelector"] == {"x": "y", "a": "b"}
    assert spec["tolerations"][-1] == {"key": "k", "operator": "Exists"}
    validate("create", obj, None, context("pods", CLASSES))


def test_pod_can_be_updated_after_its_runtime_class_is_deleted() -> None:
    obj = pod_to_admit(runtimeClassName="gone")
    admission.mutate("update", obj, obj, context("pods"), AdmissionConfig())
    validate("update", obj, obj, context("pods"))


@pytest.mark.parametrize(
    ("spec", "message"),
    [
        ({"runtimeClassName": "none"}, 'pod rejected: RuntimeClass "none" not found'),
        (
            {"runtimeClassName": "plain", "overhead": {"cpu": "1"}},
            "pod rejected: Pod Overhead set without corresponding RuntimeClass defined Overhead",
        ),
        (
            {"runtimeClassName": "slow", "nodeSelector": {"a": "c"}},
            "conflict: runtimeClass.scheduling.nodeSelector[a] = b; pod.spec.nodeSelector[a] = c",
        ),
    ],
)
def test_pod_conflicting_with_runtime_class_is_rejected(spec: JsonObject, message: str) -> None:
    error = admission_error(pod_to_admit(**spec), context("pods", CLASSES))
    assert (error.code, error.message) == (403, f'pods "p" is forbidden: {message}')


def namespace(**labels: str) -> JsonObject:
    prefixed = {LABEL_PREFIX + key.replace("_", "-"): text for key, text in labels.items()}
    return {"metadata": {"name": "ns", "labels": prefixed}}


def update_error(new: JsonObject, old: JsonObject, subresource: str = "") -> str:
    write_context = context("pods", {("", "namespaces"): [namespace(enforce="baseline")]}, subresource=subresource)
    try:
        validate("update", new, old, write_context)
    except ApiError as error:
        return error.message
    return ""


def test_pod_security_is_rechecked_when_containers_change() -> None:
    """The pod may have been admitted before its namespace enforced a level."""
    old = pod_to_admit(hostPID=True)
    assert update_error(pod_to_admit(hostPID=True, tolerations=[{"operator": "Exists"}]), old) == ""
    changed = pod_to_admit(hostPID=True)
    changed["spec"]["containers"][0]["image"] = "other"
    message = 'pods "p" is forbidden: violates PodSecurity "baseline:latest": host namespaces (hostPID=true)'
    assert update_error(changed, old) == message
    debugged = pod_to_admit(hostPID=True, ephemeralContainers=[{"name": "d", "image": "i"}])
    assert update_error(debugged, old, "ephemeralcontainers") == message
    assert update_error(debugged, old, "status") == ""


def test_invalid_pod_security_labels_are_rejected() -> None:
    write_context = context("namespaces", name="ns")
    error = admission_error(namespace(enforce="odd", warn_version="1.2"), write_context)
    assert error.code == 422
    assert error.message == (
        'Namespace "ns" is invalid: [metadata.labels[pod-security.kubernetes.io/enforce]: Invalid value: "odd": must '
        "be one of privileged, baseline, restricted, metadata.labels[pod-security.kubernetes.io/warn-version]: Invalid "
        'value: "1.2": must be "latest" or "v1.x"]'
    )
    same = namespace(enforce="odd")
    validate("update", same, same, write_context)
    validate("create", namespace(enforce="baseline", enforce_version="v1.30"), None, write_context)


def test_raising_enforce_level_warns_about_existing_pods(monkeypatch: pytest.MonkeyPatch) -> None:
    pods = []
    for name, spec in (("b", {"hostPID": True}), ("a", {"hostPID": True}), ("c", {"hostIPC": True}), ("d", {})):
        pods.append({**pod_to_admit(**spec), "metadata": {"name": name}})
    write_context = context("namespaces", {("", "pods"): pods}, name="ns")

    def warnings_for(new: JsonObject, old: JsonObject) -> list[str]:
        return admission.collect_warnings("update", new, old, write_context, AdmissionConfig())

    assert warnings_for(namespace(enforce="baseline"), namespace()) == [
        'existing pods in namespace "ns" violate the new PodSecurity enforce level "baseline:latest"',
        "a (and 2 other pods): host namespaces",
    ]
    assert warnings_for(namespace(enforce="baseline"), namespace(enforce="baseline")) == []
    assert warnings_for(namespace(enforce="baseline"), namespace(enforce="restricted")) == []
    assert warnings_for(namespace(enforce="privileged"), namespace()) == []
    monkeypatch.setattr(pod_security, "MAX_CHECKED_PODS", 2)
    assert warnings_for(namespace(enforce="baseline"), namespace())[::2] == [
        "new PodSecurity enforce level only checked against the first 2 of 4 existing pods",
        "a (and 1 other pod): host namespaces",
    ]


def test_windows_pods_skip_linux_only_restrictions() -> None:
    container = {"name": "app", "image": "i", "securityContext": {"runAsNonRoot": True}}
    spec = {"containers": [container], "os": {"name": "windows"}}
    assert format_violations(spec, "restricted") == ""
    assert format_violations({"containers": [container]}, "restricted") != ""


def test_host_ports_are_sorted_as_strings() -> None:
    ports = [{"containerPort": number, "hostPort": number} for number in (90, 8080)]
    spec = {"containers": [{"name": "app", "image": "i", "ports": ports}]}
    assert format_violations(spec, "baseline") == 'hostPort (container "app" uses hostPorts 8080, 90)'


def test_user_namespace_pods_may_run_as_root() -> None:
    container = {
        "name": "app",
        "securityContext": {
            "runAsUser": 0,
            "procMount": "Unmasked",
            "allowPrivilegeEscalation": False,
            "capabilities": {"drop": ["ALL"]},
            "seccompProfile": {"type": "RuntimeDefault"},
        },
    }
    spec = {"hostUsers": False, "containers": [container]}
    unmasked = 'procMount (container "app" must not set securityContext.procMount to "Unmasked")'
    for version in ("v1.35", "latest"):
        assert format_violations(spec, "baseline", version) == ""
        assert format_violations(spec, "restricted", version) == unmasked
    assert format_violations(spec, "baseline", "v1.34") == unmasked
    assert format_violations(spec, "restricted", "v1.34") == (
        f'{unmasked}, runAsNonRoot != true (pod or container "app" must set securityContext.runAsNonRoot=true), '
        'runAsUser=0 (container "app" must not set runAsUser=0)'
    )


def test_checks_depend_on_policy_version() -> None:
    spec = {
        "containers": [{"name": "app", "livenessProbe": {"httpGet": {"host": "h"}}}],
        "securityContext": {
            "runAsNonRoot": True,
            "sysctls": [{"name": "net.ipv4.tcp_rmem", "value": "1"}],
            "seLinuxOptions": {"type": "container_engine_t"},
            "seccompProfile": {"type": "Unconfined"},
        },
    }
    assert list_forbidden_reasons(spec, "baseline") == ["probe or lifecycle host", "seccompProfile"]
    assert list_forbidden_reasons(spec, "baseline", "v1.99") == list_forbidden_reasons(spec, "baseline")
    assert list_forbidden_reasons(spec, "baseline", "v1.30") == [
        "seLinuxOptions",
        "seccompProfile",
        "forbidden sysctls",
    ]
    assert list_forbidden_reasons(spec, "restricted", "v1.0") == ["seLinuxOptions", "forbidden sysctls"]


def test_warn_level_applies_without_enforce_level() -> None:
    write_context = context("pods", {("", "namespaces"): [namespace(warn="baseline")]})
    assert mutated(pod_to_admit(hostPID=True), write_context) == [
        'would violate PodSecurity "baseline:latest": host namespaces (hostPID=true)'
    ]


def test_warn_level_defaults_to_enforce_level() -> None:
    workload = {"metadata": {"name": "d"}, "spec": {"template": pod_to_admit(hostPID=True)}}

    def warnings_for(**labels: str) -> list[str]:
        write_context = context("deployments", {("", "namespaces"): [namespace(**labels)]}, "apps")
        return admission.collect_warnings("create", workload, None, write_context, AdmissionConfig())

    text = "host namespaces (hostPID=true)"
    assert warnings_for(enforce="baseline") == [f'would violate PodSecurity "baseline:latest": {text}']
    assert warnings_for(enforce="baseline", enforce_version="v1.30") == [
        f'would violate PodSecurity "baseline:v1.30": {text}'
    ]
    assert warnings_for(enforce="baseline", warn="privileged") == []
    assert "baseline:v1.29" in warnings_for(enforce="baseline", enforce_version="v1.30", warn_version="v1.29")[0]
