"""Test that no object from a file makes a controller crash or loop, as a snapshot or as a preview's `--nodes`."""

import asyncio
import base64
from contextlib import suppress
from copy import deepcopy
from functools import reduce
from operator import getitem
from pathlib import Path
from random import Random

import pytest
import yaml

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.serializer.decode import decode_value
from kube32_sim.apimachinery.strategy import WriteContext
from kube32_sim.apis.certificates import KUBELET_CLIENT_SIGNER
from kube32_sim.client import DEPLOYMENTS, PODS, REPLICA_SETS, SIGNING_REQUESTS
from kube32_sim.cluster.engine import Engine
from kube32_sim.features.snapshot.invariants import check_invariants
from kube32_sim.options import KUBERNETES_TRAITS, CommandError
from tests.integration.features.preview.exports import bound_claim, mounting, owned_by, running, workload, write_export
from tests.integration.features.preview.helpers import NODES, autoscaler, named
from tests.support.certificates import signing_request
from tests.support.objects import named_pod
from tests.support.seeds import choose_size, seeds
from tests.support.snapshots import load_objects, save_all

HANDWRITTEN = list(yaml.safe_load_all(Path(__file__).with_name("many_kinds.yaml").read_text()))
BUILT_IN_KINDS = {"APIService", "ClusterRole", "ClusterRoleBinding", "Event", "Role", "RoleBinding", "Snapshot"}
REMOVED_FIELDS = 15


def upstream_cluster():
    return Engine(profile="kubernetes", nodes=0, clock="virtual")


@pytest.fixture(scope="module")
def export():
    """The objects of a cluster that runs `many_kinds.yaml`, without the many that every cluster has."""

    async def run_and_save():
        async with upstream_cluster() as cluster:
            await load_objects(cluster, HANDWRITTEN)
            await cluster.advance(15)
            return await save_all(cluster)

    saved = asyncio.run(run_and_save())
    return [without(obj, ("metadata", "managedFields")) for obj in saved if obj["kind"] not in BUILT_IN_KINDS]


def iter_paths(value, path=()):
    """Yield the path of each field at any depth."""
    if isinstance(value, list):
        for index, item in enumerate(value):
            yield from iter_paths(item, (*path, index))
    elif isinstance(value, dict):
        for name, item in value.items():
            yield (*path, name)
            yield from iter_paths(item, (*path, name))


def without(obj, *paths):
    """Return a copy of an object or a list of objects without the fields at `paths`, if it has them."""
    obj = deepcopy(obj)
    for *parents, name in paths:
        with suppress(LookupError):
            del reduce(getitem, parents, obj)[name]
    return obj


def remove_random_fields(objects, seed):
    """Remove fields that leave each object identifiable. Shallow fields are likelier, because they matter more."""
    paths = [path for path in iter_paths(objects) if path[1] not in ("apiVersion", "kind", "metadata")]
    return without(objects, *Random(seed).choices(paths, [1 / len(path) ** 2 for path in paths], k=REMOVED_FIELDS))


async def replace_pods(cluster):
    """Make the controllers and kubelets work on the loaded objects, and raise an error if one has crashed."""
    await cluster.advance(20)
    for pod in (await cluster.client.list(PODS)).items:
        with suppress(ApiError):  # Its controller may have deleted it meanwhile.
            await cluster.client.delete(PODS, pod["metadata"]["namespace"], pod["metadata"]["name"])
    await cluster.advance(45)
    cluster.clock.crashes.raise_if_crashed()


@pytest.mark.parametrize("seed", seeds(range(choose_size(25, long=200))))
async def test_snapshot_with_random_fields_removed_is_refused_or_runs(export, seed):
    async with upstream_cluster() as cluster:
        with suppress(CommandError):
            await load_objects(cluster, remove_random_fields(export, seed))
        await replace_pods(cluster)


@pytest.mark.parametrize("seed", seeds(range(choose_size(25, long=200))))
def test_preview_with_random_fields_removed_does_not_crash(export, seed, run_cli, tmp_path):
    state = write_export(tmp_path / "state.json", remove_random_fields(export, seed))
    app = write_export(tmp_path / "app.json", [workload("new", 2)])
    for question in (["-f", app], ["--drain", "b"], ["--survive", "node"]):
        result = run_cli("preview", "--nodes", state, "--profile", "kubernetes", *question)
        assert "this is a bug in kube32-sim" not in result.stderr
        # Without its rules, an admission policy applies to nodes too.
        assert result.stdout or "could not be cordoned" in result.stderr, result.stderr


@pytest.mark.parametrize("removed", ["nothing", "status", "metadata.uid", "metadata.ownerReferences"])
async def test_export_loads_without_what_the_server_has_added(export, removed):
    async with upstream_cluster() as cluster:
        await load_objects(cluster, [without(obj, removed.split(".")) for obj in export])
        await replace_pods(cluster)
        assert (await cluster.client.get(DEPLOYMENTS, "default", "web"))["status"]["replicas"] == 2


@pytest.mark.slow
async def test_check_refuses_only_what_validation_refuses(export):
    """This is why everything that a server has stored can be loaded."""
    refused = 0
    async with upstream_cluster() as cluster:
        registry = cluster.registry
        for whole in export:
            resource_type = registry.table.get_by_kind(*whole["apiVersion"].rpartition("/")[::2], whole["kind"])
            context = WriteContext(resource_type, "default", whole["metadata"]["name"], "", registry.lookup)
            for path in iter_paths(whole.get("spec"), ("spec",)):
                obj, _ = decode_value(without(whole, path), resource_type.schema)
                resource_type.strategy.set_defaults(obj)
                if check_invariants(obj, resource_type, registry.lookup, traits=KUBERNETES_TRAITS):
                    refused += 1
                    assert resource_type.strategy.validate(obj, context), (whole["kind"], path)
    assert refused > 50


def find_handwritten(kind):
    return next(obj for obj in HANDWRITTEN if obj["kind"] == kind)


# Each case has the kind, the field to remove, and the field that the error names if that is another one.
BROKEN = [
    ("Deployment", "spec.selector", None),
    ("DaemonSet", "spec.selector", None),
    ("StatefulSet", "spec.selector", None),
    ("Deployment", "spec.template.metadata.labels", None),
    ("ReplicaSet", "spec.template.metadata.labels", None),
    ("ReplicationController", "spec.template.metadata.labels", "spec.selector"),
    ("DaemonSet", "spec.template.spec.containers", None),
    ("Job", "spec.completions", None),
    ("CronJob", "spec.schedule", None),
    ("PersistentVolume", "spec.accessModes", None),
    ("PersistentVolume", "spec.capacity", None),
    ("HorizontalPodAutoscaler", "spec.metrics.0.resource", "spec.metrics[0].resource"),
    ("HorizontalPodAutoscaler", "spec.maxReplicas", None),
    ("DeviceClass", "spec.selectors.0.cel", "spec.selectors[0].cel"),
    ("CustomResourceDefinition", "spec.versions", None),
    ("ValidatingAdmissionPolicy", "spec.paramKind.kind", None),
    ("ValidatingAdmissionPolicyBinding", "spec.policyName", None),
    ("MutatingAdmissionPolicy", "spec.mutations.1.jsonPatch", "spec.mutations[1].applyConfiguration"),
]


def break_handwritten(kind, field):
    return without(find_handwritten(kind), [int(name) if name.isdigit() else name for name in field.split(".")])


@pytest.mark.parametrize(("kind", "removed", "named_field"), BROKEN)
async def test_refused_load_names_the_object_and_the_field_and_changes_nothing(kind, removed, named_field):
    obj = break_handwritten(kind, removed)
    async with upstream_cluster() as cluster:
        before = await save_all(cluster)
        with pytest.raises(CommandError) as raised:
            await load_objects(cluster, [NODES[0], obj], {"time": "2030-01-01T00:00:00Z"})
        assert await save_all(cluster) == before
    assert f"line 2: {named_field or removed}: " in str(raised.value)
    assert f"; correct {kind} " in str(raised.value)
    assert f"{obj['metadata']['name']}, or remove it from the file" in str(raised.value)


@pytest.mark.parametrize(("kind", "removed", "named_field"), BROKEN)
def test_preview_ignores_the_object_with_a_warning(kind, removed, named_field, run_cli, tmp_path):
    obj = break_handwritten(kind, removed)
    result = run_cli("preview", "--nodes", write_export(tmp_path / "state.json", [*NODES, obj]), "--drain", "a")
    assert result.exit_code == 0
    assert f"{kind}/{obj['metadata']['name']}: {named_field or removed}: " in result.stderr
    assert "the object is ignored" in result.stderr


@pytest.mark.parametrize("value", ["", "one", "12.5%"])
@pytest.mark.parametrize(
    ("kind", "path"),
    [
        ("Deployment", "strategy.rollingUpdate.maxSurge"),
        ("DaemonSet", "updateStrategy.rollingUpdate.maxUnavailable"),
        ("PodDisruptionBudget", "minAvailable"),
    ],
)
async def test_malformed_percentage_is_refused(kind, path, value):
    obj = find_handwritten(kind)
    field = reduce(lambda inner, name: {name: inner}, reversed(path.split(".")), value)
    async with upstream_cluster() as cluster:
        with pytest.raises(CommandError, match=f"spec.{path}: Invalid value.*must be an integer or a whole percentage"):
            await load_objects(cluster, [obj | {"spec": obj["spec"] | field}])


async def test_quoted_number_is_loaded():
    budget = find_handwritten("PodDisruptionBudget")
    async with upstream_cluster() as cluster:
        assert (await load_objects(cluster, [budget | {"spec": budget["spec"] | {"minAvailable": "1"}}])).loaded == 1
        await replace_pods(cluster)


async def test_kube32_profile_needs_no_selector(cluster):
    assert (await load_objects(cluster, [without(workload("web"), ("spec", "selector"))])).loaded == 1
    await replace_pods(cluster)


async def test_objects_that_only_an_older_server_accepts_are_loaded():
    deployment = workload("web")
    deployment["spec"]["selector"]["matchExpressions"] = [{"key": "tier", "operator": "NotIn", "values": ["a b"]}]
    cron_job = without(find_handwritten("CronJob"), ("spec", "timeZone"))
    cron_job["spec"]["schedule"] = "CRON_TZ=UTC * * * * *"
    async with upstream_cluster() as cluster:
        assert (await load_objects(cluster, [deployment, cron_job])).loaded == 2


async def test_custom_kind_may_have_the_name_of_a_built_in_one():
    crd = deepcopy(find_handwritten("CustomResourceDefinition"))
    crd["spec"]["names"]["kind"] = "Deployment"
    async with upstream_cluster() as cluster:
        assert (
            await load_objects(cluster, [crd, named("example.com/v1", "Deployment", "d", spec={"n": 1})])
        ).loaded == 2


async def test_fields_that_controllers_can_do_without_crash_nothing():
    token = named("v1", "Secret", "token", type="kubernetes.io/service-account-token")
    container = {"name": "c", "image": "i", "command": ["ls", "/d"], "volumeMounts": [{"name": "d", "mountPath": "/d"}]}
    volume = {"name": "d", "downwardAPI": {"items": [{"fieldRef": {"fieldPath": "metadata.name"}}]}}
    pod = named_pod("p", nodeName="a", containers=[container], volumes=[volume])
    address = named("networking.k8s.io/v1", "IPAddress", "10.96.0.9", spec={"parentRef": {"name": "web"}})
    address["metadata"]["labels"] = {"ipaddress.kubernetes.io/managed-by": "ipallocator.k8s.io"}
    async with upstream_cluster() as cluster:
        await load_objects(cluster, [NODES[0], token, pod, address])
        await replace_pods(cluster)


async def test_deployment_chooses_between_replica_sets_of_equal_age_and_template_by_name():
    objects = [workload("web", 0), *(workload("web", 0, "ReplicaSet") for _ in range(2))]
    for replica_set, name in zip(objects[1:], ["web-a", "web-b"], strict=True):
        replica_set["metadata"] |= {"name": name, "labels": {"app": "web"}}
    async with upstream_cluster() as cluster:
        await load_objects(cluster, objects)
        await cluster.advance(5)
        chosen, other = (await cluster.client.list(REPLICA_SETS)).items
    assert chosen["metadata"]["annotations"]["deployment.kubernetes.io/revision"] == "1"
    assert "annotations" not in other["metadata"]


@pytest.mark.parametrize("question", [["--drain", "a"], ["--survive", "node"]])
@pytest.mark.parametrize("requirement", [{"operator": "DoesNotExist"}, {"operator": "In", "values": ["7"]}])
def test_preview_replaces_no_pod_if_the_selector_excludes_the_template_hash(requirement, question, run_cli, tmp_path):
    deployment, pod = running("web", ["a"])
    deployment["spec"]["selector"]["matchExpressions"] = [{"key": "pod-template-hash", **requirement}]
    for value in requirement.get("values", ()):
        deployment["spec"]["template"]["metadata"]["labels"]["pod-template-hash"] = value
    state = write_export(tmp_path / "state.json", [*NODES, deployment, pod])
    result = run_cli("preview", "--nodes", state, "--profile", "kubernetes", *question)
    assert result.exit_code == 1
    assert "default/web-0" in result.stdout
    assert "no pod can be replaced, because spec.selector conflicts with the label pod-template-hash" in result.stderr


@pytest.mark.parametrize(
    ("kind", "selector"),
    [
        ("DaemonSet", None),
        ("Deployment", None),
        ("ReplicaSet", None),
        ("StatefulSet", None),
        ("ReplicaSet", {"matchLabels": {"app": "other"}}),
    ],
)
def test_preview_reports_an_invalid_manifest_whose_pods_exist(kind, selector, run_cli, tmp_path):
    manifest, pod = running("web", ["a"], kind)
    manifest["spec"]["selector"] = selector
    state = write_export(tmp_path / "state.json", [*NODES, pod])
    app = write_export(tmp_path / "app.json", [manifest])
    result = run_cli("preview", "--nodes", state, "--profile", "kubernetes", "-f", app)
    assert result.exit_code == 1
    assert "`selector` does not match template `labels`" in result.stderr
    assert "this is a bug in kube32-sim" not in result.stderr


@pytest.mark.parametrize(("api_version", "kind"), [("v1", "Pod"), ("batch/v1", "CronJob")])
def test_preview_accepts_a_pod_whose_controller_has_no_pod_template(api_version, kind, run_cli, tmp_path):
    _, driver, executor = running("spark", ["a", "a"])
    owner = without(driver, ("metadata", "ownerReferences")) if kind == "Pod" else find_handwritten(kind)
    objects = [*NODES, owner, owned_by(executor, kind, owner["metadata"]["name"], api_version)]
    state = write_export(tmp_path / "state.json", objects)
    app = write_export(tmp_path / "app.json", [workload("new")])
    result = run_cli("preview", "--nodes", state, "--profile", "kubernetes", "-f", app)
    assert result.exit_code == 0
    assert "new-0" in result.stdout


APPROVED = {"conditions": [{"type": "Approved", "status": "True", "lastTransitionTime": None, "lastUpdateTime": None}]}


def exported_request(name, status, **spec):
    csr = signing_request(name, "CN=jane", **spec)
    return {"apiVersion": "certificates.k8s.io/v1", "kind": "CertificateSigningRequest", **csr, "status": status}


@pytest.mark.parametrize("status", [{}, APPROVED], ids=["approver", "signer"])
async def test_unreadable_certificate_request_is_left_as_it_is(status, caplog):
    garbled = base64.b64encode(b"garbled").decode()
    objects = [
        exported_request("garbled", status, request=garbled, signerName=KUBELET_CLIENT_SIGNER),
        exported_request("intact", APPROVED),
    ]
    async with Engine(profile="kubernetes", nodes=0, clock="virtual", tls_self_signed=True) as cluster:
        await load_objects(cluster, objects)
        await replace_pods(cluster)
        unreadable, intact = (await cluster.client.list(SIGNING_REQUESTS)).items
    assert unreadable["status"] == status
    assert "certificate" in intact["status"]
    assert "CertificateSigningRequest garbled is ignored: spec.request: PEM block type must be" in caplog.text


async def test_certificate_request_with_a_negative_lifetime_is_refused():
    async with Engine(profile="kubernetes", nodes=0, clock="virtual", tls_self_signed=True) as cluster:
        with pytest.raises(CommandError, match=r"spec\.expirationSeconds: Invalid value: -3600"):
            await load_objects(cluster, [exported_request("jane", APPROVED, expirationSeconds=-3600)])


def test_preview_reads_a_status_condition_without_a_type(run_cli, tmp_path):
    schema = named(
        "flowcontrol.apiserver.k8s.io/v1", "FlowSchema", "catch-all", status={"conditions": [{"status": "True"}]}
    )
    state = write_export(tmp_path / "state.json", [*NODES, schema])
    assert run_cli("preview", "--nodes", state, "--drain", "a").exit_code == 0


def test_preview_keeps_handwritten_objects_that_omit_what_does_not_matter(run_cli, tmp_path):
    driver, volume, claim = bound_claim()
    volume = without(volume, ("spec", "accessModes"), ("spec", "capacity"))
    scaler = autoscaler(1, 3)
    scaler["spec"]["metrics"] = [
        {"type": "Resource", "resource": {"name": "cpu", "target": {"averageUtilization": 80}}}
    ]
    objects = [*NODES, driver, volume, claim, scaler, *running("web", ["a"], **mounting())]
    result = run_cli("preview", "--nodes", write_export(tmp_path / "state.json", objects), "--drain", "a")
    assert result.exit_code == 0
    assert "ignored" not in result.stderr
