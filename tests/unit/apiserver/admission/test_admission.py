"""Test the built-in admission plugins."""

from dataclasses import replace
from typing import Any

import pytest

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apiserver.admission.plugins import AdmissionConfig
from kube32_sim.apiserver.admission.plugins.pod_security import format_violations
from kube32_sim.options.admission import DEFAULT_PLUGINS
from tests.support import admission
from tests.support.objects import claim_manifest, pod, service
from tests.unit.apiserver.admission.helpers import Objects, admission_error, context, mutated, pod_to_admit, validate


def test_node_lease_namespace_can_be_deleted() -> None:
    validate("delete", {}, {}, context("namespaces", name="kube-node-lease"))


def test_system_namespace_can_be_deleted_without_the_plugin() -> None:
    admission.validate("delete", {}, {}, context("namespaces", name="default"), AdmissionConfig(plugins=frozenset()))


NOT_READY, UNREACHABLE = "node.kubernetes.io/not-ready", "node.kubernetes.io/unreachable"


def admitted_tolerations(*existing: JsonObject, seconds: int = 300) -> list[JsonObject]:
    obj = pod_to_admit(tolerations=list(existing))
    mutated(obj, context("pods"), AdmissionConfig(default_toleration_seconds=seconds))
    result: list[JsonObject] = obj["spec"]["tolerations"]
    return result


def test_pod_gets_default_tolerations() -> None:
    assert admitted_tolerations(seconds=7) == [
        {"key": key, "operator": "Exists", "effect": "NoExecute", "tolerationSeconds": 7}
        for key in (NOT_READY, UNREACHABLE)
    ]


@pytest.mark.parametrize(
    ("toleration", "added_keys"),
    [
        ({"operator": "Exists"}, []),
        ({"key": NOT_READY, "value": "other"}, [UNREACHABLE]),
        ({"key": NOT_READY, "effect": "NoSchedule"}, [NOT_READY, UNREACHABLE]),
        ({"key": "other"}, [NOT_READY, UNREACHABLE]),
    ],
)
def test_existing_toleration_suppresses_default(toleration: JsonObject, added_keys: list[str]) -> None:
    assert [item.get("key") for item in admitted_tolerations(toleration)[1:]] == added_keys


def priority_classes(*items: JsonObject) -> Objects:
    return {("scheduling.k8s.io", "priorityclasses"): list(items)}


def test_priority_is_resolved_from_named_or_default_class() -> None:
    high = {"metadata": {"name": "high"}, "value": 1000, "preemptionPolicy": "Never"}
    obj = pod_to_admit(priorityClassName="high")
    mutated(obj, context("pods", priority_classes(high)))
    assert (obj["spec"]["priority"], obj["spec"]["preemptionPolicy"]) == (1000, "Never")
    obj = pod_to_admit()
    mutated(obj, context("pods", priority_classes({**high, "globalDefault": True})))
    assert (obj["spec"]["priorityClassName"], obj["spec"]["priority"]) == ("high", 1000)
    obj = pod_to_admit()
    mutated(obj, context("pods", priority_classes(high)))
    assert (obj["spec"]["priority"], obj["spec"]["preemptionPolicy"]) == (0, "PreemptLowerPriority")


def test_unknown_priority_class_and_explicit_priority_are_rejected() -> None:
    text = 'pods "p" is forbidden: no PriorityClass with name odd was found'
    assert admission_error(pod_to_admit(priorityClassName="odd"), context("pods")).message == text
    assert admission_error(pod_to_admit(priority=3), context("pods")).message == (
        'pods "p" is forbidden: the integer value of priority (3) must not be provided in pod spec; priority admission '
        "controller computed 0 from the given PriorityClass name"
    )


def test_update_that_omits_priority_and_preemption_policy_keeps_them() -> None:
    obj = pod_to_admit()
    old = pod_to_admit(priority=7, preemptionPolicy="Never")
    admission.mutate("update", obj, old, context("pods"), AdmissionConfig())
    assert obj["spec"]["priority"] == 7
    assert obj["spec"]["preemptionPolicy"] == "Never"


def test_second_default_priority_class_is_rejected() -> None:
    first = {"metadata": {"name": "one"}, "value": 1, "globalDefault": True}
    write_context = context("priorityclasses", priority_classes(first), "scheduling.k8s.io", name="two")
    validate("update", first, first, write_context)
    second = {"metadata": {"name": "two"}, "value": 2, "globalDefault": True}
    assert admission_error(second, write_context).message.endswith(
        "PriorityClass one is already marked as default. Only one default can exist"
    )


def limit_range(**limit: Any) -> Objects:
    return {("", "limitranges"): [{"metadata": {"name": "lr"}, "spec": {"limits": [{"type": "Container", **limit}]}}]}


@pytest.mark.parametrize(
    ("limit", "resources", "text"),
    [
        ({"max": {"cpu": "2"}}, {}, "maximum cpu usage per Container is 2.  No limit is specified"),
        ({"min": {"cpu": "2"}}, {}, "minimum cpu usage per Container is 2.  No request is specified"),
        (
            {"maxLimitRequestRatio": {"cpu": "2"}},
            {"requests": {"cpu": "100m"}, "limits": {"cpu": "1"}},
            "cpu max limit to request ratio per Container is 2, but provided ratio is 10.000000",
        ),
        (
            {"min": {"cpu": "2"}, "max": {"cpu": "3"}},
            {"requests": {"cpu": "1"}, "limits": {"cpu": "4"}},
            "[minimum cpu usage per Container is 2, but request is 1, maximum cpu usage per Container is 3, but limit "
            "is 4]",
        ),
    ],
)
def test_limit_range_rejects_container_outside_limits(limit: JsonObject, resources: JsonObject, text: str) -> None:
    obj = pod_to_admit(containers=[{"name": "app", "image": "i", "resources": resources}])
    assert admission_error(obj, context("pods", limit_range(**limit))).message == f'pods "p" is forbidden: {text}'


def test_limit_range_accepts_its_bounds_and_keeps_explicit_values() -> None:
    bounds = limit_range(min={"cpu": "1"}, max={"cpu": "1"}, maxLimitRequestRatio={"cpu": "1"}, default={"cpu": "2"})
    obj = pod_to_admit(containers=[{"name": "app", "resources": {"requests": {"cpu": "1"}, "limits": {"cpu": "1"}}}])
    mutated(obj, context("pods", bounds))
    validate("create", obj, None, context("pods", bounds))


def test_limit_range_sets_defaults_of_init_containers() -> None:
    obj = pod_to_admit(initContainers=[{"name": "init"}])
    mutated(obj, context("pods", limit_range(default={"memory": "1Mi", "cpu": "1"})))
    assert obj["spec"]["initContainers"][0]["resources"] == {"limits": {"cpu": "1", "memory": "1Mi"}}
    assert obj["metadata"]["annotations"]["kubernetes.io/limit-ranger"] == (
        "LimitRanger plugin set: cpu, memory limit for container app; cpu, memory limit for init container init"
    )


def test_limit_range_rejects_init_container_outside_limits() -> None:
    obj = pod_to_admit(initContainers=[{"name": "init", "resources": {"limits": {"cpu": "2"}}}])
    error = admission_error(obj, context("pods", limit_range(default={"cpu": "1"}, max={"cpu": "1"})))
    assert error.message.endswith("maximum cpu usage per Container is 1, but limit is 2")


def test_limit_range_sets_no_defaults_on_existing_pods() -> None:
    obj = pod_to_admit()
    write_context = context("pods", limit_range(default={"cpu": "1"}))
    admission.mutate("update", obj, pod_to_admit(), write_context, AdmissionConfig())
    assert obj["spec"]["containers"][0]["resources"] == {}


def test_limit_range_does_not_apply_to_updates_of_existing_pods() -> None:
    validate("update", pod_to_admit(), pod_to_admit(), context("pods", limit_range(max={"cpu": "1"})))


def test_pod_limit_range_counts_containers_and_init_containers() -> None:
    containers = [{"name": name, "resources": {"limits": {"cpu": "2"}}} for name in "ab"]
    init_containers = [{"name": "i", "resources": {"limits": {"cpu": "5"}}}]
    text = "maximum cpu usage per Pod is 3, but limit is {}"
    limit: Objects = limit_range(type="Pod", max={"cpu": "3"})
    assert text.format("4") in admission_error(pod_to_admit(containers=containers), context("pods", limit)).message
    both = pod_to_admit(containers=containers, initContainers=init_containers)
    assert text.format("5") in admission_error(both, context("pods", limit)).message


@pytest.mark.parametrize(
    ("spec", "text"),
    [
        ({"securityContext": {"sysctls": [{"name": "a"}, {"name": "b"}]}}, "forbidden sysctls (a, b)"),
        (
            {"securityContext": {"seLinuxOptions": {"type": "foo", "user": "u"}}},
            'seLinuxOptions (pod set forbidden securityContext.seLinuxOptions: type "foo"; user may not be set)',
        ),
    ],
)
def test_baseline_reports_pod_level_violations(spec: JsonObject, text: str) -> None:
    assert format_violations(spec, "baseline") == text


@pytest.mark.parametrize(
    ("container", "text"),
    [
        (
            {"securityContext": {"capabilities": {"add": ["NET_ADMIN", "CHOWN"]}}},
            'non-default capabilities (container "app" must not include "NET_ADMIN" in '
            "securityContext.capabilities.add)",
        ),
        (
            {"livenessProbe": {"httpGet": {"host": "1.2.3.4"}}},
            'probe or lifecycle host (container "app" uses probe or lifecycle host "1.2.3.4")',
        ),
    ],
)
def test_baseline_reports_container_violations(container: JsonObject, text: str) -> None:
    assert format_violations({"containers": [{"name": "app", **container}]}, "baseline") == text


def test_compliant_pod_passes_restricted_level() -> None:
    container = {
        "name": "app",
        "securityContext": {"allowPrivilegeEscalation": False, "capabilities": {"drop": ["ALL"]}},
    }
    security = {"runAsNonRoot": True, "seccompProfile": {"type": "RuntimeDefault"}}
    spec = {"containers": [container], "securityContext": security, "volumes": [{"name": "v", "emptyDir": {}}]}
    assert format_violations(spec, "restricted") == ""


def test_new_node_gets_not_ready_taint_if_enabled() -> None:
    taint = {"key": NOT_READY, "effect": "NoSchedule"}
    node: JsonObject = {"metadata": {"name": "n"}, "spec": {"taints": [{"key": "own", "effect": "NoExecute"}]}}
    mutated(node, context("nodes", name="n"))
    assert node["spec"]["taints"] == [{"key": "own", "effect": "NoExecute"}, taint]
    mutated(node, context("nodes", name="n"))
    assert len(node["spec"]["taints"]) == 2
    other: JsonObject = {"metadata": {"name": "n"}, "spec": {}}
    mutated(other, context("nodes", name="n"), AdmissionConfig(plugins=frozenset()))
    assert other["spec"] == {}


def test_claim_gets_protection_finalizer_and_newest_default_class() -> None:
    def storage_class(name: str, created: str, default: str = "true") -> JsonObject:
        annotations = {"storageclass.kubernetes.io/is-default-class": default}
        return {"metadata": {"name": name, "creationTimestamp": created, "annotations": annotations}}

    storage_classes = [
        storage_class("old", "2026-01-01"),
        storage_class("new", "2026-01-02"),
        storage_class("x", "2026-01-03", "false"),
    ]
    objects: Objects = {("storage.k8s.io", "storageclasses"): storage_classes}
    claim: JsonObject = {"metadata": {"name": "c"}, "spec": {}}
    mutated(claim, context("persistentvolumeclaims", objects))
    assert claim["metadata"]["finalizers"] == ["kubernetes.io/pvc-protection"]
    assert claim["spec"]["storageClassName"] == "new"
    classless: JsonObject = {"metadata": {"name": "c"}, "spec": {"storageClassName": ""}}
    mutated(classless, context("persistentvolumeclaims", objects))
    assert classless["spec"]["storageClassName"] == ""
    annotated = {"metadata": {"annotations": {"volume.beta.kubernetes.io/storage-class": "own"}}, "spec": {}}
    mutated(annotated, context("persistentvolumeclaims", objects))
    assert annotated["spec"] == {}


def claim_warnings(provisioner: str, old: JsonObject | None = None, **spec: Any) -> str:
    classes: Objects = {("storage.k8s.io", "storageclasses"): [{"metadata": {"name": "s"}, "provisioner": provisioner}]}
    config = AdmissionConfig(controllers=frozenset({"persistentvolume-binder"}), storage_provisioners=frozenset({"ok"}))
    claim = claim_manifest("c", storageClassName="s", **spec)
    verb = "update" if old else "create"
    return "".join(admission.collect_warnings(verb, claim, old, context("persistentvolumeclaims", classes), config))


def test_claim_warns_only_about_what_is_not_simulated() -> None:
    assert claim_warnings("ok") == ""
    assert "ignores the data source Backup b" in claim_warnings("ok", dataSource={"kind": "Backup", "name": "b"})
    assert claim_warnings("other").endswith("use --storage-provisioner other")
    assert claim_warnings("other", volumeName="v") == ""
    assert claim_warnings("kubernetes.io/no-provisioner") == ""
    assert claim_warnings("other", old=claim_manifest("c")) == ""
    assert "external resizer" in claim_warnings("ok", old=claim_manifest("c"), volumeAttributesClassName="fast")


def test_ingress_gets_default_class_unless_it_has_one() -> None:
    annotations = {"ingressclass.kubernetes.io/is-default-class": "true"}
    objects: Objects = {
        ("networking.k8s.io", "ingressclasses"): [{"metadata": {"name": "c", "annotations": annotations}}]
    }
    ingress: JsonObject = {"metadata": {"name": "i"}, "spec": {}}
    mutated(ingress, context("ingresses", objects, "networking.k8s.io"))
    assert ingress["spec"] == {"ingressClassName": "c"}
    ingress["spec"]["ingressClassName"] = "own"
    mutated(ingress, context("ingresses", objects, "networking.k8s.io"))
    assert ingress["spec"] == {"ingressClassName": "own"}
    annotated = {"metadata": {"annotations": {"kubernetes.io/ingress.class": "own"}}, "spec": {}}
    mutated(annotated, context("ingresses", objects, "networking.k8s.io"))
    assert annotated["spec"] == {}


ACCOUNTS = AdmissionConfig(plugins=frozenset(DEFAULT_PLUGINS))


def test_pod_gets_default_service_account_and_its_pull_secrets() -> None:
    account = {"metadata": {"name": "default"}, "imagePullSecrets": [{"name": "s"}]}
    obj = pod_to_admit()
    mutated(obj, context("pods", {("", "serviceaccounts"): [account]}), ACCOUNTS)
    assert obj["spec"]["serviceAccountName"] == obj["spec"]["serviceAccount"] == "default"
    assert obj["spec"]["imagePullSecrets"] == [{"name": "s"}]
    explicit = pod_to_admit(imagePullSecrets=[{"name": "own"}])
    mutated(explicit, context("pods", {("", "serviceaccounts"): [account]}), ACCOUNTS)
    assert explicit["spec"]["imagePullSecrets"] == [{"name": "own"}]
    mutated(pod_to_admit(), context("pods"), ACCOUNTS)
    bare = pod_to_admit()
    mutated(bare, context("pods"))
    assert "serviceAccountName" not in bare["spec"]


TOKENS = replace(ACCOUNTS, token_volumes=True)
TOKEN_PATH = "/var/run/secrets/kubernetes.io/serviceaccount"


def test_token_volume_is_not_added_if_every_container_mounts_its_own_token() -> None:
    containers = [{"name": "app", "volumeMounts": [{"name": "own", "mountPath": TOKEN_PATH}]}]
    obj = pod_to_admit(containers=containers, volumes=[{"name": "own"}])
    mutated(obj, context("pods"), TOKENS)
    assert obj["spec"]["volumes"] == [{"name": "own"}]


def test_existing_token_volume_is_mounted_in_containers_and_init_containers() -> None:
    obj = pod_to_admit(initContainers=[{"name": "init"}], volumes=[{"name": "v"}, {"name": "kube-api-access-x"}])
    mutated(obj, context("pods"), TOKENS)
    mount = {"name": "kube-api-access-x", "readOnly": True, "mountPath": TOKEN_PATH}
    assert obj["spec"]["volumes"] == [{"name": "v"}, {"name": "kube-api-access-x"}]
    assert obj["spec"]["containers"][0]["volumeMounts"] == [mount]
    assert obj["spec"]["initContainers"][0]["volumeMounts"] == [mount]


def test_token_is_not_mounted_in_mirror_pods_or_pods_that_opt_out() -> None:
    mirror = pod("p", annotations={"kubernetes.io/config.mirror": "x"})
    for obj in (mirror, pod_to_admit(automountServiceAccountToken=False)):
        mutated(obj, context("pods"), TOKENS)
        assert "volumes" not in obj["spec"]


def test_missing_service_account_is_rejected() -> None:
    error = admission_error(pod_to_admit(serviceAccountName="sa"), context("pods"), ACCOUNTS)
    assert error.message == (
        'pods "p" is forbidden: error looking up service account ns/sa: serviceaccount "sa" not found'
    )


def test_always_pull_images_checks_only_updates_that_add_an_image() -> None:
    config = AdmissionConfig(plugins=frozenset({"AlwaysPullImages"}))
    obj = pod_to_admit(containers=[{"name": "app", "image": "new", "imagePullPolicy": "Never"}])
    admission.validate("update", obj, obj, context("pods"), config)
    with pytest.raises(ApiError, match='imagePullPolicy: Unsupported value: "Never"'):
        admission.validate("update", obj, pod_to_admit(), context("pods"), config)


def test_service_may_keep_its_external_ips_if_new_ones_are_denied() -> None:
    config = AdmissionConfig(plugins=frozenset({"DenyServiceExternalIPs"}))
    existing = service("s", None, externalIPs=["192.0.2.1"])
    admission.validate("update", existing, existing, context("services"), config)


def test_placement_plugins_add_only_memory_pressure_toleration_in_plain_namespace() -> None:
    obj = pod("p", requests={"cpu": "1"})
    mutated(obj, context("pods"), AdmissionConfig(plugins=frozenset({"PodNodeSelector", "PodTolerationRestriction"})))
    assert "nodeSelector" not in obj["spec"]
    assert [item["key"] for item in obj["spec"]["tolerations"]] == ["node.kubernetes.io/memory-pressure"]


def quota(hard: JsonObject, *existing: JsonObject, plural: str = "pods", **spec: Any) -> Objects:
    return {
        ("", "resourcequotas"): [{"metadata": {"name": "q"}, "spec": {"hard": hard, **spec}}],
        ("", plural): list(existing),
    }


def pod_requesting(cpu: str, **fields: Any) -> JsonObject:
    return {**pod_to_admit(containers=[{"name": "a", "resources": {"requests": {"cpu": cpu}}}]), **fields}


def test_pod_exceeding_cpu_quota_is_rejected() -> None:
    full = quota({"requests.cpu": "1", "pods": "2"}, pod_requesting("600m"))
    error = admission_error(pod_requesting("500m"), context("pods", full))
    assert error.message == (
        'pods "p" is forbidden: exceeded quota: q, requested: requests.cpu=500m, used: requests.cpu=600m, '
        "limited: requests.cpu=1"
    )
    validate("create", pod_requesting("400m"), None, context("pods", full))
    admission.validate("create", pod_requesting("2"), None, context("pods", full), AdmissionConfig(plugins=frozenset()))


def test_finished_pods_do_not_count_toward_quota() -> None:
    finished = pod_requesting("1", status={"phase": "Succeeded"})
    validate("create", pod_requesting("1"), None, context("pods", quota({"cpu": "1"}, finished)))


def test_object_count_quota_is_enforced() -> None:
    existing: JsonObject = {"metadata": {"name": "a"}}
    for hard in ("configmaps", "count/configmaps"):
        error = admission_error(
            {"metadata": {"name": "b"}}, context("configmaps", quota({hard: "1"}, existing, plural="configmaps"))
        )
        assert error.message.endswith(f"exceeded quota: q, requested: {hard}=1, used: {hard}=1, limited: {hard}=1")


def test_exceeded_quota_allows_updates_that_use_nothing_more() -> None:
    existing = service("s", None)
    validate("update", existing, existing, context("services", quota({"services": "0"}, existing, plural="services")))


def test_quota_applies_only_to_pods_in_scope() -> None:
    scoped = quota({"pods": "0"}, scopes=["BestEffort"])
    best_effort = {**pod_to_admit(), "status": {"qosClass": "BestEffort"}}
    assert "exceeded quota" in admission_error(best_effort, context("pods", scoped)).message
    burstable = {**pod_to_admit(), "status": {"qosClass": "Burstable"}}
    validate("create", burstable, None, context("pods", scoped))


@pytest.mark.parametrize("name", ["system-cluster-critical", "system-node-critical"])
def test_system_priority_classes_cannot_be_deleted(name: str) -> None:
    write_context = context("priorityclasses", group="scheduling.k8s.io", name=name)
    message = f'priorityclasses.scheduling.k8s.io "{name}" is forbidden: this is a system priority class and cannot be'
    with pytest.raises(ApiError, match=message):
        validate("delete", {}, {}, write_context)


def resize_pod(cpu: str, labels: JsonObject, node_name: str = "n") -> None:
    """Validate the resize of a pod from one CPU. The node `n` has two CPUs and the given labels."""
    node = {"metadata": {"name": "n", "labels": labels}, "status": {"allocatable": {"cpu": "2"}}}
    new, old = (pod("p", requests={"cpu": amount}, spec={"nodeName": node_name}) for amount in (cpu, "1"))
    validate("update", new, old, context("pods", {("", "nodes"): [node]}, subresource="resize"))


def test_pod_can_be_resized_up_to_what_its_node_can_allocate() -> None:
    resize_pod("2", {})
    with pytest.raises(ApiError, match="cpu, requested: 2001, allocatable: 2000"):
        resize_pod("2001m", {})
    resize_pod("3", {"kubernetes.io/arch": "xtensa"})  # A board reports only what is still free.


def test_resize_needs_a_linux_node() -> None:
    with pytest.raises(ApiError, match='only supported on linux nodes, node "n" is "windows"'):
        resize_pod("2", {"kubernetes.io/os": "windows"})
    with pytest.raises(ApiError, match='node "gone" not found'):
        resize_pod("2", {}, "gone")
    resize_pod("1", {}, "gone")  # Nothing changes.
