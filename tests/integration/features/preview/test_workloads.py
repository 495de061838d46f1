"""Test how a preview validates manifests and expands them into pods."""

import json

import pytest

from kube32_sim.client import DAEMONSETS, DEPLOYMENTS, JOBS, NODES, PODS, Resource
from kube32_sim.client.manifests import Manifest
from kube32_sim.features.preview.workloads import expand_manifests
from tests.integration.features.preview.preview_objects import (
    CONTAINER,
    HOSTNAME,
    existing_pod,
    expand,
    limit_range,
    manifest,
    names,
    node,
    pod,
    priority_class,
    problems,
    state,
    template,
    warnings,
    workload,
)

LIMIT_RANGES = Resource("", "v1", "limitranges")
PRIORITY_CLASSES = Resource("scheduling.k8s.io", "v1", "priorityclasses")


@pytest.mark.parametrize(
    ("source", "expected"),
    [
        (pod("a"), ["a"]),
        (pod("a-"), ["a-0"]),
        (workload("Deployment"), ["web-0"]),
        (workload("Deployment", replicas=3), ["web-0", "web-1", "web-2"]),
        (workload("ReplicaSet", replicas=2), ["web-0", "web-1"]),
        (workload("StatefulSet", replicas=2), ["web-0", "web-1"]),
        (workload("StatefulSet", replicas=2, ordinals={"start": 5}), ["web-5", "web-6"]),
        (workload("Job"), ["web-0"]),
        (workload("Job", parallelism=3), ["web-0"]),
        (workload("Job", parallelism=3, completions=2), ["web-0", "web-1"]),
        (workload("Job", parallelism=2, completions=9), ["web-0", "web-1"]),
        (manifest("v1", "ReplicationController", spec={"replicas": 2, "template": template()}), ["web-0", "web-1"]),
    ],
)
def test_workload_expands_to_expected_pods(source, expected):
    actual, _ = expand(source)
    assert [item.name for item in actual] == expected
    owner = "" if source.kind == "Pod" else f"{source.kind}/web"
    assert {(item.owner, item.namespace, item.source) for item in actual} == {(owner, "default", source.display_name)}


def test_bare_pods_come_first_then_workloads_in_manifest_order():
    """Bare pods are bound during their create request, before any controller runs."""
    manifests = [workload("Deployment", "b", replicas=2), pod("z"), workload("Job", "c"), pod("a")]
    assert names(*manifests) == ["z", "a", "b-0", "b-1", "c-0"]


def test_daemon_set_expands_to_one_pod_per_matching_node():
    nodes = [node("c", disk="ssd"), node("a", disk="ssd", **{HOSTNAME: "host-a"}), node("b")]
    actual, _ = expand(workload("DaemonSet", pod={"nodeSelector": {"disk": "ssd"}}), nodes=nodes)
    assert [item.name for item in actual] == ["web-0", "web-1"]
    assert [item.obj["spec"]["nodeSelector"][HOSTNAME] for item in actual] == ["a", "c"]


def test_upstream_daemon_set_uses_node_affinity_and_respects_taints():
    tainted, cordoned = node("control-plane"), node("cordoned")
    tainted["spec"] = {"taints": [{"key": "role", "effect": "NoSchedule"}]}
    cordoned["spec"] = {"unschedulable": True}
    pressured = {
        **node("sick"),
        "spec": {"taints": [{"key": "node.kubernetes.io/memory-pressure", "effect": "NoSchedule"}]},
    }
    nodes = [node("plain"), tainted, cordoned, pressured]
    actual = expand_manifests([workload("DaemonSet")], state(nodes=nodes), "kestrel")[0]
    terms = [
        item.obj["spec"]["affinity"]["nodeAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"]
        for item in actual
    ]
    fields = [term["nodeSelectorTerms"][0]["matchFields"] for term in terms]
    assert [field[0]["values"] for field in fields] == [["cordoned"], ["plain"], ["sick"]]
    everywhere = workload("DaemonSet", pod={"tolerations": [{"operator": "Exists"}]})
    assert len(expand_manifests([everywhere], state(nodes=nodes), "kestrel")[0]) == 4
    assert len(expand_manifests([everywhere], state(nodes=nodes))[0]) == 4


def test_upstream_job_without_completions_runs_parallelism_pods():
    queue = workload("Job", parallelism=3)
    assert len(expand_manifests([queue], state(), "kestrel")[0]) == 3
    assert len(expand_manifests([workload("Job", parallelism=3, completions=2)], state(), "kestrel")[0]) == 2
    assert len(expand_manifests([queue], state())[0]) == 1


@pytest.mark.parametrize(("kind", "field"), [("Deployment", "paused"), ("Job", "suspend")])
def test_only_upstream_honors_paused_and_suspend(kind, field):
    held = workload(kind, **{field: True})
    assert names(held) == ["web-0"]
    assert warnings(held, pod("a"), upstream=True) == [f"{held.display_name}: creates no pods: spec.{field} is true"]


def test_indexed_job_pods_get_completion_index():
    actual, _ = expand(workload("Job", completionMode="Indexed", completions=3, parallelism=2), upstream=True)
    assert [item.obj["metadata"]["labels"]["batch.kubernetes.io/job-completion-index"] for item in actual] == ["0", "1"]


def test_stateful_set_pods_get_hostname_claims_and_labels():
    claims = [{"metadata": {"name": "data"}, "spec": {"accessModes": ["ReadWriteOnce"]}}]
    claims[0]["spec"]["resources"] = {"requests": {"storage": "1Gi"}}
    mounting = {**CONTAINER, "volumeMounts": [{"name": "data", "mountPath": "/data"}]}
    stateful_set = workload(
        "StatefulSet", serviceName="db", volumeClaimTemplates=claims, pod={"containers": [mounting]}
    )
    ((actual,), _) = expand(stateful_set)
    assert actual.obj["spec"]["hostname"] == "web-0"
    assert actual.obj["spec"]["subdomain"] == "db"
    assert actual.obj["spec"]["volumes"] == [{"name": "data", "persistentVolumeClaim": {"claimName": "data-web-0"}}]
    labels = actual.obj["metadata"]["labels"]
    assert labels["statefulset.kubernetes.io/pod-name"] == "web-0"
    assert labels["controller-revision-hash"].startswith("web-")


@pytest.mark.parametrize(
    ("empty_workload", "reason"),
    [
        (workload("Deployment", replicas=0), "spec.replicas is 0"),
        (workload("StatefulSet", replicas=0), "spec.replicas is 0"),
        (workload("Job", parallelism=0), "spec.parallelism is 0"),
        (workload("DaemonSet"), "no node matches its nodeSelector"),
    ],
)
def test_workload_with_no_pods_reports_reason(empty_workload, reason):
    message = f"creates no pods: {reason}"
    assert warnings(empty_workload, pod("a")) == [f"{empty_workload.display_name}: {message}"]
    assert problems(empty_workload) == [f"({empty_workload.kind} web): {message}"]


def test_non_workload_kinds_are_ignored():
    others = [
        manifest("v1", "Service"),
        manifest("v1", "ConfigMap", data=3),
        manifest("v1", "PodTemplate", template=template()),
        manifest("example.com/v1", "Deployment"),
        manifest("example.com/v1", "deployment"),
        manifest("policy/v1beta1", "PodSecurityPolicy"),
    ]
    assert names(*others, pod("a")) == ["a"]
    assert problems(*others) == [
        "no pods to place: the manifests must contain one of Pod, Deployment, ReplicaSet, StatefulSet, DaemonSet, Job, "
        "ReplicationController"
    ]


@pytest.mark.parametrize(
    ("api_version", "kind", "suggestion"),
    [
        ("apps/v1", "deployment", "; did you mean Deployment in apps/v1?"),
        ("apps/v1", "Deploymnet", "; did you mean Deployment in apps/v1?"),
        ("v1", "Deployment", "; did you mean Deployment in apps/v1?"),
        ("apps/v1beta1", "StatefulSet", "; did you mean StatefulSet in apps/v1?"),
        ("extensions/v1beta1", "DaemonSet", "; did you mean DaemonSet in apps/v1?"),
        ("scheduling.k8s.io/v1", "PriorityClas", "; did you mean PriorityClass in scheduling.k8s.io/v1?"),
        ("batch/v1", "Workflow", ""),
    ],
)
def test_unknown_kind_is_reported_with_suggestion(api_version, kind, suggestion):
    message = f'no matches for kind "{kind}" in version "{api_version}"{suggestion}'
    assert problems(manifest(api_version, kind), pod("a")) == [f"({kind} web): {message}"]


def test_cron_job_is_skipped_with_warning():
    cron_job = manifest("batch/v1", "CronJob", spec={})
    (message,) = warnings(cron_job, pod("a"))
    assert message.startswith(f"{cron_job.display_name}: CronJobs are skipped")
    assert "spec.jobTemplate" in message
    assert problems(cron_job) == [message.removeprefix(cron_job.source + " ")]


def test_node_manifests_add_nodes_that_do_not_exist():
    node_manifest = {
        "apiVersion": "v1",
        "kind": "Node",
        "metadata": {"name": "new"},
        "status": {"allocatable": {"cpu": 2}},
    }
    new_state = expand(pod("a"), Manifest(node_manifest, "app.yaml", "default"), nodes=[node("a")])[1]
    assert [item["metadata"]["name"] for item in new_state.nodes] == ["a", "new"]
    assert new_state.nodes[1]["status"]["allocatable"] == {"cpu": "2"}
    duplicate = {**node_manifest, "metadata": {"name": "a"}}
    assert expand(pod("a"), Manifest(duplicate, "app.yaml", "default"), nodes=[node("a")])[1].nodes == [node("a")]


def test_missing_namespace_produces_warning():
    (message,) = warnings(pod("a", namespace="mine"), namespaces=["default"])
    assert message == 'namespaces "mine" not found: create it before applying these manifests'
    assert warnings(pod("a"), namespaces=["default"]) == []
    assert warnings(manifest("v1", "Namespace", "mine"), pod("a", namespace="mine"), namespaces=["default"]) == []


def test_pod_count_is_limited():
    assert problems(pod("a"), workload("Deployment", replicas=2_000_000_000)) == [
        "(Deployment web): would create 2000000000 pods (2000000001 in all manifests), "
        "but a preview is limited to 50000"
    ]


def test_generated_names_skip_names_in_use():
    manifests = [
        workload("Deployment", replicas=3),
        workload("StatefulSet", ordinals={"start": 1}),
        pod("x-"),
        pod("x-"),
    ]
    assert names(*manifests, pods=[existing_pod("web-2"), existing_pod("x-0")]) == [
        "x-1",
        "x-2",
        "web-0",
        "web-3",
        "web-4",
        "web-1",
    ]


def test_names_are_unique_only_within_a_namespace():
    manifests = [workload("Deployment"), workload("Deployment", namespace="other"), pod("web-0", "third")]
    assert names(*manifests) == ["web-0", "web-0", "web-0"]


def test_fixed_name_conflict_is_rejected():
    stateful = workload("StatefulSet")
    assert problems(stateful, pods=[existing_pod("web-0")]) == ['(StatefulSet web): pods "web-0" already exists']
    assert problems(stateful, pod("web-0")) == ['(Pod web-0): pods "web-0" already exists']


def test_duplicate_manifest_is_rejected():
    assert problems(pod("a"), pod("a", "other"), pod("a")) == [
        "(Pod a): duplicate of the object in app.yaml, document 1"
    ]


@pytest.mark.parametrize(
    ("kind", "pods", "others"),
    [
        (
            "Deployment",
            [
                existing_pod("web-69-a", ("ReplicaSet", "web-69"), {"pod-template-hash": "69"}),
                existing_pod("web-69-b", ("Deployment", "web")),
            ],
            [
                existing_pod("x", ("ReplicaSet", "web-69")),
                existing_pod("y", ("ReplicaSet", "web-a-69"), {"pod-template-hash": "69"}),
                existing_pod("z", ("StatefulSet", "web")),
            ],
        ),
        (
            "StatefulSet",
            [existing_pod("web-0", ("StatefulSet", "web")), existing_pod("web-1", ("StatefulSet", "web"))],
            [existing_pod("web-2", ("StatefulSet", "web2")), existing_pod("web-3")],
        ),
    ],
)
def test_existing_pods_of_workload_are_replaced(kind, pods, others):
    previewed = workload(kind)
    actual, new_state = expand(previewed, pods=[*pods, *others])
    assert [item.name for item in actual] == ["web-0"]
    assert new_state.pods == others
    assert [update.outdated for update in new_state.updates] == [pods]


def test_existing_bound_pod_is_replaced_with_warning():
    actual, new_state = expand(pod("a"), pods=[existing_pod("a"), existing_pod("b")])
    assert [item.name for item in actual] == ["a"]
    assert new_state.pods == [existing_pod("b")]
    message = "is already bound to a node; the preview replaces it"
    assert new_state.warnings[1:] == [f"{pod('a').display_name}: {message}"]


def test_existing_pending_pod_is_replaced_without_warning():
    waiting = existing_pod("a", phase="Pending")
    del waiting["spec"]["nodeName"]
    assert warnings(pod("a"), pods=[waiting]) == []
    assert expand(pod("a"), pods=[waiting])[1].pods == []


def test_paused_deployment_keeps_existing_pods():
    paused = workload("Deployment", paused=True)
    owned = existing_pod("web-69-a", ("Deployment", "web"))
    assert expand(paused, pods=[owned], upstream=True)[1].updates[0].current == [owned]


def test_finished_pod_produces_no_warning():
    assert warnings(pod("a"), pods=[existing_pod("a", phase="Succeeded")]) == []


def test_expansion_does_not_modify_input_state():
    given = state(pods=[existing_pod("a")])
    expand_manifests([pod("a"), manifest("scheduling.k8s.io/v1", "PriorityClass", value=1)], given)
    assert given == state(pods=[existing_pod("a")])


@pytest.mark.parametrize(
    ("invalid", "message"),
    [
        (pod("a", containers=[]), "(Pod a): spec.containers: Required value"),
        (pod("a", containers=[{"image": "i"}]), "(Pod a): spec.containers[0].name: Required value"),
        (pod("a", nodeSelecter={}), '(Pod a): unknown field "spec.nodeSelecter"'),
        (
            pod("a", nodeSelector={"a": 1}),
            "(Pod a): json: cannot unmarshal number into Go struct field PodSpec.spec.nodeSelector of type string",
        ),
        (
            workload("Deployment", pod={"tolerations": [{"operator": "Equals", "key": "a"}]}),
            '(Deployment web): spec.template.spec.tolerations[0].operator: Unsupported value: "Equals": '
            'supported values: "Equal", "Exists"',
        ),
        (
            workload("Deployment", template={**template(), "metadata": {"labels": {"app": "db"}}}),
            '(Deployment web): spec.template.metadata.labels: Invalid value: {"app":"db"}: '
            "`selector` does not match template `labels`",
        ),
        (
            workload("Deployment", replicas=-1),
            "(Deployment web): spec.replicas: Invalid value: -1: must be greater than or equal to 0",
        ),
        (
            manifest("apps/v1", "Deployment", spec=[]),
            "(Deployment web): json: cannot unmarshal array into Go struct field Deployment.spec of type "
            "v1.DeploymentSpec",
        ),
        (pod("a", namespace="No"), '(Pod a): metadata.namespace: Invalid value: "No": a lowercase RFC 1123 label must'),
    ],
)
def test_invalid_manifest_gets_api_server_error(invalid, message):
    (actual,) = problems(invalid)
    assert actual.startswith(message)


def test_all_invalid_quantities_are_reported():
    quantity = "quantities must match the regular expression"
    bad = {"requests": {"cpu": "much", "memory": "1Gi"}, "limits": {"memory": "64KiB"}}
    broken = {"containers": [CONTAINER, {"name": "d", "image": "i", "resources": bad}], "overhead": {"cpu": []}}
    actual = problems(workload("Job", pod=broken), pod("a", **broken))
    assert [line.partition(quantity)[0] for line in actual] == [
        f"({title}): {path}{field}: "
        for title, path in (("Job web", "spec.template.spec."), ("Pod a", "spec."))
        for field in (
            "containers[1].resources.requests.cpu",
            "containers[1].resources.limits.memory",
            "overhead.cpu",
        )
    ]


def test_server_populated_fields_are_stripped():
    """The output of `kubectl get -o yaml` must be usable as input."""
    given = pod("a", nodeName="n", ephemeralContainers=[CONTAINER])
    given.obj["metadata"] |= {"resourceVersion": "7", "uid": "x", "managedFields": [{}], "generation": 3}
    given.obj["metadata"] |= {"deletionTimestamp": "2026-01-01T00:00:00Z", "creationTimestamp": "2026-01-01T00:00:00Z"}
    given.obj["status"] = {"phase": "Running", "conditions": []}
    ((actual,), _) = expand(given)
    assert actual.obj["metadata"].keys() == {"name", "namespace", "generation"}
    assert actual.obj["status"]["phase"] == "Pending"
    assert actual.obj["spec"]["nodeName"] == "n"


async def test_builtin_priority_classes_match_cluster(virtual_cluster):
    stored = await virtual_cluster.client.list(PRIORITY_CLASSES)
    _, after = expand(pod("a"))
    assert {(item["metadata"]["name"], item["value"]) for item in after.priority_classes} == {
        (item["metadata"]["name"], item["value"]) for item in stored.items
    }


def normalize_pod(obj):
    """Serialize a pod without its random fields and those that are set later."""
    metadata = obj["metadata"]
    labels = {key: value for key, value in metadata["labels"].items() if not key.endswith("controller-uid")}
    later = ("nodeName", "serviceAccount", "serviceAccountName")
    spec = {key: value for key, value in obj["spec"].items() if key not in later}
    owner = metadata["ownerReferences"][0]["kind"]
    return json.dumps([owner, labels, metadata.get("annotations"), spec], sort_keys=True)


async def test_expanded_pods_match_those_created_by_controllers(virtual_cluster):
    client = virtual_cluster.client
    ranges = [limit_range(defaultRequest={"memory": "1Ki"})]
    classes = [priority_class("usual", 5, globalDefault=True)]
    await client.create(LIMIT_RANGES, "default", ranges[0])
    await client.create(PRIORITY_CLASSES, "", classes[0])
    manifests = [
        workload("Deployment", "web", replicas=2, pod={"nodeSelector": {HOSTNAME: "esp32-node-02"}}),
        workload("DaemonSet", "each", pod={"tolerations": [{"operator": "Exists"}]}),
        workload("Job", "once", completionMode="Indexed", completions=3, parallelism=2, backoffLimitPerIndex=1),
        workload("Job", "twice", parallelism=2),
    ]
    for item in manifests:
        resource = {"Deployment": DEPLOYMENTS, "DaemonSet": DAEMONSETS, "Job": JOBS}[item.kind]
        await client.create(resource, "default", item.obj)
    await virtual_cluster.clock.advance(1)  # before the first Job pods exit
    stored = (await client.list(PODS, "default")).items
    actual, _ = expand(*manifests, nodes=(await client.list(NODES)).items, classes=classes, ranges=ranges)
    assert sorted(normalize_pod(item.obj) for item in actual) == sorted(map(normalize_pod, stored))
    assert len(actual) == 7


def test_mixed_workload_kinds_warn_about_creation_order():
    (message,) = warnings(workload("Job", "a"), workload("Deployment", "b"), pod("c"))
    assert message == "controllers may create pods in any order; this preview assumes the order Job, Deployment"
    assert warnings(workload("Job", "a"), workload("Job", "b"), pod("c")) == []
