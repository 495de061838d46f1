"""Tests for rejecting pod fields that Kestrel does not support."""

import pytest

from kube32_sim.features.preview.output.warnings import format_warnings
from kube32_sim.features.preview.questions.kestrel.placer import PodPlacer
from kube32_sim.features.preview.results import CandidatePod, PreviewError
from kube32_sim.features.preview.source.state import ClusterState
from kube32_sim.scheduler.kestrel.translation.objects import translate_pod, validate_new_pod
from tests.integration.features.preview.exports import workload
from tests.integration.features.preview.helpers import simulate, to_manifests
from tests.integration.features.preview.translated import (
    REQUIRED,
    affinity,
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
ON_NODE = [{"key": "metadata.name", "operator": "In", "values": ["n"]}]
NODE_TERM = {"nodeSelectorTerms": [{"matchExpressions": [{"key": "disk", "operator": "Exists"}]}]}
ANTI, AFFINITY = "spec.affinity.podAntiAffinity", "spec.affinity.podAffinity"
SECOND_TERM = f"{ANTI}.{REQUIRED}[1]"
ONLY_LABELS = "supports only matchLabels"
IGNORES_VOLUMES = "ignores volumes, but this one may restrict the choice of node"


def anti(**extra):
    return {"affinity": affinity(term({}), {**term({}), **extra})}


UNSUPPORTED_CASES = [
    (anti(labelSelector=EXPRESSIONS), f"{SECOND_TERM}.labelSelector.matchExpressions", ONLY_LABELS),
    (anti(matchLabelKeys=["k"]), f"{SECOND_TERM}.matchLabelKeys", ONLY_LABELS),
    (anti(mismatchLabelKeys=["k"]), f"{SECOND_TERM}.mismatchLabelKeys", ONLY_LABELS),
    (
        anti(namespaceSelector={"matchLabels": {"team": "a"}}),
        f"{SECOND_TERM}.namespaceSelector",
        "cannot select namespaces by label",
    ),
    (
        anti(namespaces=["a", "b"]),
        f"{SECOND_TERM}.namespaces",
        "supports only one namespace or all namespaces per term",
    ),
    (
        anti(topologyKey="topology.kubernetes.io/region"),
        f"{SECOND_TERM}.topologyKey",
        "supports only kubernetes.io/hostname and topology.kubernetes.io/zone",
    ),
    (
        {"affinity": affinity({**term({}), "labelSelector": EXPRESSIONS}, kind="podAffinity")},
        f"{AFFINITY}.{REQUIRED}[0].labelSelector.matchExpressions",
        ONLY_LABELS,
    ),
    ({"affinity": {"podAntiAffinity": {PREFERRED: [{}]}}}, f"{ANTI}.{PREFERRED}", "supports only required terms"),
    ({"affinity": {"podAffinity": {PREFERRED: [{}]}}}, f"{AFFINITY}.{PREFERRED}", "supports only required terms"),
    ({"affinity": {"nodeAffinity": {REQUIRED: NODE_TERM}}}, "spec.affinity.nodeAffinity", "supports only nodeSelector"),
    ({"affinity": {"nodeAffinity": {PREFERRED: [{}]}}}, "spec.affinity.nodeAffinity", "supports only nodeSelector"),
    (
        {"topologySpreadConstraints": [{}]},
        "spec.topologySpreadConstraints",
        "does not support topology spread constraints",
    ),
    (
        {"schedulingGates": [{"name": "g"}]},
        "spec.schedulingGates",
        "ignores scheduling gates and would schedule the pod immediately",
    ),
    ({"schedulingGroup": {"podGroupName": "g"}}, "spec.schedulingGroup", "does not support gang scheduling"),
    ({"resourceClaims": [{"name": "gpu"}]}, "spec.resourceClaims", "does not support device allocation"),
    ({"resources": {"requests": {"cpu": "1"}}}, "spec.resources", "counts only container requests"),
    ({"nodeName": "n"}, "spec.nodeName", "chooses the node itself"),
    ({"schedulerName": "mine"}, "spec.schedulerName", "cannot act as scheduler 'mine'"),
    (
        {"runtimeClassName": "gvisor"},
        "spec.runtimeClassName",
        "does not support RuntimeClasses, which add overhead, a node selector and tolerations",
    ),
    (
        {"tolerations": [{}, {"key": "k", "operator": "Gt", "value": "3"}]},
        "spec.tolerations[1].operator",
        "supports only the operators Equal and Exists",
    ),
    ({"volumes": [{"name": "e", "emptyDir": {}}, VOLUME]}, "spec.volumes[1].persistentVolumeClaim", IGNORES_VOLUMES),
    (
        {"volumes": [{"name": "e", "ephemeral": {"volumeClaimTemplate": {}}}]},
        "spec.volumes[0].ephemeral",
        IGNORES_VOLUMES,
    ),
    (
        {"containers": [container(), container({"nvidia.com/gpu": "1"})]},
        "spec.containers[1].resources.requests[nvidia.com/gpu]",
        "supports only cpu, memory and the boards' hardware",
    ),
    (
        {"initContainers": [container(limits={"ephemeral-storage": "1Gi"})]},
        "spec.initContainers[0].resources.limits[ephemeral-storage]",
        "supports only cpu, memory and the boards' hardware",
    ),
    (
        {"overhead": {"hugepages-2Mi": "2Mi"}},
        "spec.overhead[hugepages-2Mi]",
        "supports only cpu, memory and the boards' hardware",
    ),
    (
        {"containers": [container(ports=[{"containerPort": 80}, {"containerPort": 81, "hostPort": 81}])]},
        "spec.containers[0].ports[1].hostPort",
        "does not track host ports",
    ),
    (
        {"hostNetwork": True, "containers": [container(ports=[{"containerPort": 80}])]},
        "spec.containers[0].ports[0].containerPort",
        "does not track host ports (spec.hostNetwork)",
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
    reason = f"{IGNORES_VOLUMES}; remove it"
    assert [line.rpartition("): ")[2] for line in str(caught.value).splitlines()] == [
        "spec.template.spec.schedulerName: Kestrel cannot act as scheduler 'mine'; remove it",
        f"spec.volumeClaimTemplates[0]: Kestrel {reason}",
        f"spec.volumeClaimTemplates[1]: Kestrel {reason}",
        f"spec.template.spec.volumes[2].persistentVolumeClaim: Kestrel {reason}",
    ]


@EACH_UNSUPPORTED_FIELD
def test_unsupported_field_is_rejected_with_its_path(spec, field, reason):
    obj = pod_to_translate(container({"cpu": "1"}), **spec)
    source = "app.yaml, document 1 (Deployment web)"
    lines = preview_errors(STATE, CandidatePod(obj, "Deployment/web", source))
    assert f"{source}: spec.template.{field}: Kestrel {reason}; remove it" in lines
    assert len(lines) == 1 + (spec.get("tolerations") is not None)


@pytest.mark.parametrize(
    ("terms", "extra"),
    [
        ([{"matchFields": ON_NODE}], {PREFERRED: [{}]}),
        ([{"matchFields": ON_NODE}, {"matchFields": ON_NODE}], {}),
        ([{"matchFields": ON_NODE, "matchExpressions": [{"key": "disk", "operator": "Exists"}]}], {}),
        ([{"matchFields": ON_NODE * 2}], {}),
        ([{"matchFields": [{**ON_NODE[0], "operator": "NotIn"}]}], {}),
        ([{"matchFields": [{**ON_NODE[0], "values": ["n", "m"]}]}], {}),
        ([{"matchFields": [{**ON_NODE[0], "key": "metadata.uid"}]}], {}),
    ],
)
def test_node_affinity_beyond_single_node_name_is_rejected(terms, extra):
    candidate = CandidatePod(
        pod_to_translate(affinity={"nodeAffinity": {REQUIRED: {"nodeSelectorTerms": terms}, **extra}})
    )
    [line] = preview_errors(STATE, candidate)
    assert line.startswith("pod default/p: spec.affinity.nodeAffinity: Kestrel supports only nodeSelector")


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
    assert validate_new_pod(obj, translate_pod(obj)) == ()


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
        ["b.yaml", " spec.topologySpreadConstraints"],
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
    line = f"pod default/p on node n: {field}: Kestrel {reason}"
    if affects_accounting:
        assert exclusion_warning(existing) == f"{line}; the node is excluded"
    elif repelling:
        assert line in preview_errors(state, newcomer)
    else:
        assert PodPlacer(state, [newcomer]).place(newcomer, details=False).node == "n"


@pytest.mark.parametrize(
    ("extra", "could_match"),
    [
        ({"labelSelector": EXPRESSIONS}, True),
        ({"labelSelector": {"matchExpressions": [{"key": "app", "operator": "DoesNotExist"}]}}, False),
        ({"labelSelector": EXPRESSIONS, "namespaces": ["other"]}, False),
        ({"matchLabelKeys": ["app"]}, True),
        ({"topologyKey": "rack"}, True),
        ({"topologyKey": "rack", "labelSelector": {"matchLabels": {"app": "other"}}}, False),
        ({"topologyKey": "rack", "labelSelector": None}, False),
        ({"namespaces": ["default", "other"]}, True),
        ({"namespaces": ["another", "other"]}, False),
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
        assert PodPlacer(state, [newcomer]).place(newcomer, details=False).node == "n"


def exclusion_warning(existing):
    """Check that a pod excludes only its own node, and return the warning."""
    placer = PodPlacer(ClusterState([node_object(name, NODE_SPEC) for name in "no"], [existing]))
    placement = placer.place(CandidatePod(pod_to_translate(namespace="elsewhere")), details=True)
    assert placement.node == "o"
    assert "Kestrel cannot count (default/p: " in placement.node_results[0].reason
    (warning,) = format_warnings(placer.warnings)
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
