"""Test the admission of `sim.kube32.io` annotations."""

from dataclasses import replace

import pytest

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apiserver.admission.plugins import AdmissionConfig
from kube32_sim.apiserver.admission.plugins.pod_security import POD_TEMPLATE_PATHS
from kube32_sim.cluster.controller_table import CONTROLLERS
from kube32_sim.cluster.registry_factory import build_admission_config
from kube32_sim.kubelet.runtime.behaviors import BehaviorSet
from kube32_sim.options import ServeOptions
from tests.support import admission
from tests.support.objects import job, pod
from tests.support.strategies import TABLE
from tests.unit.apiserver.admission.helpers import context

PODS, NODES, DEPLOYMENTS, JOBS = ("", "pods"), ("", "nodes"), ("apps", "deployments"), ("batch", "jobs")
WARNINGS_ENABLED = AdmissionConfig(sim_annotations=True, annotation_warnings=True)
PREFIX = "sim.kube32.io/"


def annotated(**annotations: str) -> JsonObject:
    """Build metadata with annotations, so that `run_seconds` becomes `sim.kube32.io/run-seconds`."""
    return {"name": "p", "annotations": {PREFIX + name.replace("_", "-"): text for name, text in annotations.items()}}


def warnings_for(
    group_resource: tuple[str, str],
    obj: JsonObject,
    old: JsonObject | None = None,
    config: AdmissionConfig = WARNINGS_ENABLED,
) -> list[str]:
    group, plural = group_resource
    verb = "create" if old is None else "update"
    write_context = context(plural, group=group)
    admission.validate(verb, obj, old, write_context, config)
    return admission.collect_warnings(verb, obj, old, write_context, config)


@pytest.mark.parametrize(
    ("annotations", "problem"),
    [
        ({"exitcode": "1"}, 'is not recognized on a Pod; did you mean "sim.kube32.io/exit-code"?'),
        ({"xyzzy": "1"}, "is not recognized on a Pod; supported annotations: sim.kube32.io/run-seconds, "),
        ({"exit_code": "256"}, "is not an exit code between 0 and 255: '256'"),
        ({"runs_as": "esp32"}, "belongs on a Node, not on a Pod"),
    ],
)
def test_unknown_or_invalid_annotation_is_rejected(annotations: dict[str, str], problem: str) -> None:
    with pytest.raises(ApiError) as raised:
        warnings_for(PODS, pod(**annotated(**annotations)))
    assert raised.value.code == 422
    assert problem in raised.value.message


def test_invalid_annotation_is_rejected_only_when_new_or_changed() -> None:
    bad = pod(**annotated(run_seconds="soon", exit_code="3"))
    assert warnings_for(PODS, bad, old=bad) == []
    with pytest.raises(ApiError, match="is not a number of seconds"):
        warnings_for(PODS, bad, old=pod(**annotated(run_seconds="later")))
    with pytest.raises(ApiError, match="is not one of partitioned"):
        warnings_for(NODES, {"metadata": annotated(fault="broken")}, {"metadata": {"name": "n"}})


@pytest.mark.parametrize("group_resource", POD_TEMPLATE_PATHS, ids="/".join)
def test_pod_template_annotations_are_validated(group_resource: tuple[str, str]) -> None:
    path = POD_TEMPLATE_PATHS[group_resource]
    obj: JsonObject = pod(**annotated(log_text="x"))
    for key in reversed(path):
        obj = {key: obj}
    with pytest.raises(ApiError, match=f'{".".join(path)}.metadata.annotations: Invalid value: "{PREFIX}log-text"'):
        warnings_for(group_resource, {"metadata": {"name": "w"}, **obj})
    (text,) = warnings_for(group_resource, {"metadata": annotated(log="x")})
    kind = TABLE.get_by_group_resource(group_resource).kind
    assert text == f"annotation {PREFIX}log has no effect on a {kind}; move it to {'.'.join(path)}.metadata.annotations"


POD_WARNING = (
    "on a simulated node, the containers run until the pod is deleted; "
    f"to end them, use a ContainerBehavior or {PREFIX}run-seconds"
)


def batch_pod(policy: str = "Never", container: JsonObject | None = None, **annotations: str) -> JsonObject:
    spec = {"restartPolicy": policy, "containers": [{"name": "c", **(container or {})}]}
    return pod(spec=spec, **annotated(**annotations))


@pytest.mark.parametrize("policy", ["Never", "OnFailure"])
def test_missing_run_seconds_warns_on_create_only(policy: str) -> None:
    assert warnings_for(PODS, batch_pod(policy)) == [POD_WARNING]
    assert warnings_for(JOBS, job("j", batch_pod(policy))) == []
    assert warnings_for(PODS, batch_pod(policy), old=batch_pod(policy)) == []
    assert warnings_for(JOBS, job("j", batch_pod(policy)), old=job("j", batch_pod(policy))) == []
    assert warnings_for(PODS, batch_pod(policy), config=AdmissionConfig()) == []


@pytest.mark.parametrize(
    ("spec", "warnings"),
    [
        ({"runs": [{"duration": "1s"}]}, []),
        ({"runs": [{"duration": "1s"}], "match": {"container": "other"}}, [POD_WARNING]),
        ({"imagePull": {"error": "not found"}}, []),
        ({"imagePull": {"duration": "1s"}}, [POD_WARNING]),
    ],
)
def test_run_seconds_warning_depends_on_container_behavior(spec: JsonObject, warnings: list[str]) -> None:
    behaviors = BehaviorSet()
    behaviors.replace_all([{"metadata": {"name": "b"}, "spec": spec}])
    assert warnings_for(PODS, batch_pod(), config=replace(WARNINGS_ENABLED, find_behavior=behaviors.find)) == warnings


def test_run_seconds_warning_is_omitted_for_bounded_or_long_running_pods() -> None:
    for obj in (
        batch_pod(run_seconds="1"),
        batch_pod(run_seconds="forever"),
        batch_pod("OnFailure", {"stdinOnce": True}),
        batch_pod("Always"),
        pod("p", spec={"restartPolicy": "Never"}, annotations={"helm.sh/hook": "test"}),
        pod("p", spec={"containers": []}),
    ):
        assert warnings_for(PODS, obj) == warnings_for(JOBS, job("j", obj)) == []
    timed = batch_pod()
    timed["spec"]["activeDeadlineSeconds"] = 30
    assert warnings_for(PODS, timed) == []
    assert warnings_for(JOBS, job("j", timed)) == []
    assert warnings_for(JOBS, job("j", batch_pod(), activeDeadlineSeconds=30)) == []
    assert warnings_for(DEPLOYMENTS, job("j", batch_pod())) == []


@pytest.mark.parametrize("owner", ["Job", "CronJob", "Workflow"])
def test_run_seconds_warning_is_omitted_for_owned_objects(owner: str) -> None:
    """Any owner counts, because kubectl 1.25 omits `controller` when it creates a Job from a CronJob."""
    for group_resource, obj in ((PODS, batch_pod()), (JOBS, job("j", batch_pod()))):
        obj["metadata"]["ownerReferences"] = [{"kind": owner, "name": "j", "uid": "u"}]
        assert warnings_for(group_resource, obj) == []


def test_warnings_are_disabled_without_controllers() -> None:
    assert warnings_for(PODS, pod(**annotated(run_seconds="soon")), config=AdmissionConfig()) == []
    assert not build_admission_config(ServeOptions(controllers="none")).annotation_warnings
    assert all(
        build_admission_config(ServeOptions(profile="kubernetes", controllers=controller)).annotation_warnings
        for controller in (row.name for row in CONTROLLERS if row.create)
    )
