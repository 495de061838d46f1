"""Tests for rejecting pod fields that Kestrel does not support."""

import pytest

from kube32_sim.features.preview.output.warnings import format_warnings
from kube32_sim.features.preview.results import CandidatePod, PreviewError
from kube32_sim.features.preview.scheduling.kestrel_input import load_kestrel
from kube32_sim.features.preview.source.state import ClusterState
from kube32_sim.scheduler.kestrel.translation.objects import translate_pod
from tests.integration.features.preview.exports import workload
from tests.integration.features.preview.helpers import simulate, to_manifests
from tests.integration.features.preview.translated import (
    REQUIRED,
    affinity,
    choose_node,
    container,
    node_object,
    on_node,
    pod_to_translate,
    preview_errors,
    term,
)
from tests.support.objects import claim_manifest

PREFERRED = "preferredDuringSchedulingIgnoredDuringExecution"
NODE_SPEC = {"cpu": 4000, "mem": 8192, "zone": "a"}

VOLUME = {"name": "v", "persistentVolumeClaim": {"claimName": "c"}}
EXPRESSIONS = {"matchExpressions": [{"key": "app", "operator": "Exists"}]}
ANTI = "spec.affinity.podAntiAffinity"
SECOND_TERM = f"{ANTI}.{REQUIRED}[1]"
ON_BOARDS = "only on boards; run the pod on a board, or use the kubernetes scheduler"


def anti(**extra):
    return {"affinity": affinity(term({}), {**term({}), **extra})}


UNSUPPORTED_CASES = [
    (
        anti(namespaceSelector={"matchLabels": {"team": "a"}}),
        f"{SECOND_TERM}.namespaceSelector",
        "cannot select namespaces by label; list their names in the term's namespaces instead",
    ),
    (
        anti(topologyKey="topology.kubernetes.io/region"),
        f"{SECOND_TERM}.topologyKey",
        "supports only kubernetes.io/hostname and topology.kubernetes.io/zone; use one of them",
    ),
    (
        {
            "topologySpreadConstraints": [
                {"whenUnsatisfiable": "ScheduleAnyway"},
                {"whenUnsatisfiable": "DoNotSchedule"},
            ]
        },
        "spec.topologySpreadConstraints[1].whenUnsatisfiable",
        "does not support DoNotSchedule; "
        "use a required podAntiAffinity term for one pod in each node or zone, or ScheduleAnyway, which is ignored",
    ),
    (
        {"schedulingGates": [{"name": "g"}]},
        "spec.schedulingGates",
        "ignores scheduling gates and would schedule the pod immediately; remove it",
    ),
    ({"schedulingGroup": {"podGroupName": "g"}}, "spec.schedulingGroup", "does not support gang scheduling; remove it"),
    ({"resourceClaims": [{"name": "gpu"}]}, "spec.resourceClaims", "does not support device allocation; remove it"),
    (
        {"resources": {"requests": {"cpu": "1"}}},
        "spec.resources",
        "counts only container requests; set the requests in the containers instead",
    ),
    (
        {"nodeName": "n"},
        "spec.nodeName",
        "chooses the node itself; select the node by its label kubernetes.io/hostname in nodeSelector",
    ),
    (
        {"schedulerName": "mine"},
        "spec.schedulerName",
        "cannot act as scheduler 'mine'; use default-scheduler, or run that scheduler yourself",
    ),
    (
        {"runtimeClassName": "gvisor"},
        "spec.runtimeClassName",
        "does not support RuntimeClasses, which add overhead, a node selector and tolerations; "
        "set the class's nodeSelector and tolerations in the pod instead",
    ),
    (
        {"tolerations": [{}, {"key": "k", "operator": "Gt", "value": "3"}]},
        "spec.tolerations[1].operator",
        "supports only the operators Equal and Exists; use one of them",
    ),
    (
        {"volumes": [{"name": "e", "emptyDir": {}}, VOLUME]},
        "spec.volumes[1].persistentVolumeClaim",
        f"supports volume claims {ON_BOARDS}",
    ),
    (
        {"volumes": [{"name": "e", "ephemeral": {"volumeClaimTemplate": {}}}]},
        "spec.volumes[0].ephemeral",
        f"supports volume claims {ON_BOARDS}",
    ),
    (
        {"volumes": [{"name": "e", "iscsi": {}}]},
        "spec.volumes[0].iscsi",
        "cannot tell which nodes can attach this volume; remove it",
    ),
    (
        {"containers": [container(), container({"nvidia.com/gpu": "1"})]},
        "spec.containers[1].resources.requests[nvidia.com/gpu]",
        "supports only cpu, memory and the boards' hardware; remove it",
    ),
    (
        {"initContainers": [container(limits={"ephemeral-storage": "1Gi"})]},
        "spec.initContainers[0].resources.limits[ephemeral-storage]",
        f"supports ephemeral storage {ON_BOARDS}",
    ),
    (
        {"overhead": {"hugepages-2Mi": "2Mi"}},
        "spec.overhead[hugepages-2Mi]",
        "supports only cpu, memory and the boards' hardware; remove it",
    ),
    (
        {"containers": [container(ports=[{"containerPort": 80}, {"containerPort": 81, "hostPort": 81}])]},
        "spec.containers[0].ports[1].hostPort",
        f"supports host ports {ON_BOARDS}",
    ),
    (
        {"hostNetwork": True, "containers": [container(ports=[{"containerPort": 80}])]},
        "spec.containers[0].ports[0].containerPort",
        f"supports host ports {ON_BOARDS}",
    ),
]
EACH_UNSUPPORTED_FIELD = pytest.mark.parametrize(
    ("spec", "field", "reason"), UNSUPPORTED_CASES, ids=[field for _, field, _ in UNSUPPORTED_CASES]
)


STATE = ClusterState([node_object("n", NODE_SPEC)], [])


async def test_stateful_set_volume_errors_point_to_source_fields():
    volumes = [{"name": "config", "configMap": {"name": "c"}}, {"name": "b", "emptyDir": {}}, VOLUME]
    stateful_set = workload("db", kind="StatefulSet", volumes=volumes, schedulerName="mine")
    stateful_set["spec"]["volumeClaimTemplates"] = [claim_manifest("a"), claim_manifest("b")]
    with pytest.raises(PreviewError) as caught:
        await simulate(STATE, to_manifests(stateful_set), "kestrel")
    reason = f"supports volume claims {ON_BOARDS}"
    assert [line.rpartition("): ")[2] for line in str(caught.value).splitlines()] == [
        "spec.template.spec.schedulerName: Kestrel cannot act as scheduler 'mine'; "
        "use default-scheduler, or run that scheduler yourself",
        f"spec.volumeClaimTemplates[0]: Kestrel {reason}",
        f"spec.volumeClaimTemplates[1]: Kestrel {reason}",
        f"spec.template.spec.volumes[2].persistentVolumeClaim: Kestrel {reason}",
    ]


@EACH_UNSUPPORTED_FIELD
def test_unsupported_field_is_rejected_with_its_path(spec, field, reason):
    obj = pod_to_translate(container({"cpu": "1"}), **spec)
    source = "app.yaml, document 1 (Deployment web)"
    lines = preview_errors(STATE, CandidatePod(obj, "Deployment/web", source))
    assert f"{source}: spec.template.{field}: Kestrel {reason}" in lines
    assert len(lines) == 1 + (spec.get("tolerations") is not None)


INVALID_CASES = [
    ({"tolerations": [{"value": "v"}]}, "spec.tolerations[0].key: must not be empty unless the operator is Exists"),
    ({"priorityClassName": "high"}, "spec.priorityClassName: unknown PriorityClass 'high'"),
    (
        {"containers": [container({"cpu": "lots"})]},
        "spec.containers[0].resources.requests[cpu]: quantities must match the regular expression "
        "'^([+-]?[0-9.]+)([eEinumkKMGTP]*[-+]?[0-9]*)$'",
    ),
]


@pytest.mark.parametrize(("spec", "line"), INVALID_CASES)
def test_invalid_field_error_has_no_removal_hint(spec, line):
    obj = pod_to_translate(**spec)
    assert preview_errors(STATE, CandidatePod(obj)) == [f"pod default/p: {line}"]


@pytest.mark.parametrize(
    "spec",
    [
        {"schedulerName": "default-scheduler", "runtimeClassName": "", "nodeName": ""},
        {"topologySpreadConstraints": [], "schedulingGates": [], "resources": {}, "affinity": {"nodeAffinity": {}}},
        {"affinity": {"podAffinity": {}, "podAntiAffinity": {PREFERRED: []}}, "volumes": [{"configMap": {}}]},
        {"containers": [container({"nvidia.com/gpu": "0"}, ports=[{"containerPort": 80}])], "hostUsers": False},
        {"priorityClassName": "high", "priority": 0, "overhead": {}, "securityContext": {}, "restartPolicy": "Never"},
    ],
)
def test_empty_and_irrelevant_fields_are_accepted(spec):
    obj = pod_to_translate(**spec)
    assert translate_pod(obj).problems == ()


def test_errors_are_reported_together_without_duplicates():
    bad = pod_to_translate(schedulerName="a", nodeName="n")
    worse = pod_to_translate(topologySpreadConstraints=[{}])
    candidates = [
        CandidatePod(bad, source="a.yaml"),
        CandidatePod(bad, source="a.yaml"),
        CandidatePod(worse, source="b.yaml"),
    ]
    fields = [line.split(":")[:2] for line in preview_errors(STATE, *candidates)]
    assert fields == [
        ["a.yaml", " spec.nodeName"],
        ["a.yaml", " spec.schedulerName"],
        ["b.yaml", " spec.topologySpreadConstraints[0].whenUnsatisfiable"],
    ]


def bound_pod(**spec):
    return on_node(pod_to_translate(container({"cpu": "1"}), **spec), "n")


@EACH_UNSUPPORTED_FIELD
def test_existing_pods_may_use_unsupported_fields(spec, field, reason):
    """The exceptions are fields that affect resource accounting or could repel a new pod."""
    existing = bound_pod(**{key: value for key, value in spec.items() if key not in ("nodeName", "schedulingGates")})
    state = ClusterState([node_object("n", NODE_SPEC)], [existing])
    newcomer = CandidatePod(pod_to_translate(namespace="elsewhere"))
    affects_accounting = field == "spec.resources"
    repelling = field.startswith(f"{ANTI}.{REQUIRED}") and "namespaceSelector" in field
    line = f"pod default/p on node n: {field}: Kestrel {reason.partition('; ')[0]}"
    if affects_accounting:
        assert exclusion_warning(existing) == f"{line}; the node is excluded"
    elif repelling:
        assert line in preview_errors(state, newcomer)
    else:
        assert choose_node(state, newcomer.obj) == "n"


@pytest.mark.parametrize(
    ("extra", "could_match"),
    [
        ({"topologyKey": "rack", "labelSelector": EXPRESSIONS}, True),
        (
            {
                "topologyKey": "rack",
                "labelSelector": {"matchExpressions": [{"key": "app", "operator": "DoesNotExist"}]},
            },
            False,
        ),
        ({"topologyKey": "rack", "labelSelector": EXPRESSIONS, "namespaces": ["other"]}, False),
        ({"topologyKey": "rack", "matchLabelKeys": ["app"]}, True),
        ({"topologyKey": "rack"}, True),
        ({"topologyKey": "rack", "labelSelector": {"matchLabels": {"app": "other"}}}, False),
        ({"topologyKey": "rack", "labelSelector": None}, False),
        ({"topologyKey": "rack", "namespaces": ["default", "other"]}, True),
        ({"topologyKey": "rack", "namespaces": ["another", "other"]}, False),
        ({"namespaceSelector": {"matchLabels": {"team": "a"}}}, True),
    ],
)
def test_unsupported_existing_term_is_rejected_only_if_it_could_match(extra, could_match):
    state = ClusterState([node_object("n", NODE_SPEC)], [bound_pod(affinity=affinity({**term({}), **extra}))])
    newcomer = CandidatePod(pod_to_translate(labels={"app": "x"}))
    if could_match:
        assert all(
            line.startswith(f"pod default/p on node n: {ANTI}.{REQUIRED}[0].")
            for line in preview_errors(state, newcomer)
        )
    else:
        assert choose_node(state, newcomer.obj) == "n"


def exclusion_warning(existing):
    """Check that a pod excludes only its own node, and return the warning."""
    scheduler = load_kestrel(ClusterState([node_object(name, NODE_SPEC) for name in "no"], [existing]), [])
    spec = scheduler.get_spec(pod_to_translate(namespace="elsewhere"))
    rejected = scheduler.algorithm.run_filters(spec, scheduler.table.nodes.values())
    assert list(rejected) == ["n"]
    assert "Kestrel cannot count (default/p: " in rejected["n"]
    (warning,) = format_warnings(scheduler.warnings)
    return warning


def test_device_claims_that_count_as_cpu_exclude_the_node():
    existing = bound_pod()
    existing["status"]["nodeAllocatableResourceClaimStatuses"] = [{}]
    line = exclusion_warning(existing)
    assert line.startswith("pod default/p on node n: status.nodeAllocatableResourceClaimStatuses: Kestrel counts")


def test_invalid_quantity_in_status_is_reported():
    existing = bound_pod()
    existing["status"]["containerStatuses"] = [{"name": "c", "allocatedResources": {"cpu": "?"}}]
    line = exclusion_warning(existing)
    assert line.startswith("pod default/p on node n: status: quantities must match")
