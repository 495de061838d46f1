"""Tests for validation errors, allowed updates and warnings of pods and pod templates."""

import copy
from typing import Any

import pytest

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.pod.defaults import set_pod_template_defaults
from kube32_sim.apis.core.pod.validation.spec import validate_pod_template
from kube32_sim.apis.core.pod.validation.warnings import get_pod_template_warnings
from tests.support.objects import pod_manifest
from tests.support.pod_validation import pod_errors
from tests.support.strategies import create_valid, create_warnings, error_texts, run_create, update_errors, update_valid
from tests.support.validation_messages import BAD_IP

GRPC = {"grpc": {"port": 1}}


@pytest.mark.parametrize(
    "spec",
    [
        {"volumes": [{"name": "a"}, {"name": "b", "hostPath": {"path": "/x"}}]},
        {"initContainers": [{"name": "s", "image": "i", "restartPolicy": "Always", "startupProbe": GRPC}]},
        {"tolerations": [{"operator": "Exists"}], "nodeSelector": {"a": "b"}, "hostAliases": [{"ip": "::1"}]},
        {"dnsPolicy": "None", "dnsConfig": {"nameservers": ["1.1.1.1"], "searches": ["a_b.c.", "."]}},
        {"securityContext": {"fsGroup": 1, "sysctls": [{"name": "net.core.somaxconn", "value": "1"}]}},
    ],
)  # fmt: skip
def test_valid_pod_specs_are_accepted(spec: JsonObject) -> None:
    assert pod_errors(**spec) == []


def test_template_validation_skips_pod_only_rules() -> None:
    template: JsonObject = {
        "spec": {"containers": [{"name": "c", "image": " i "}]},
        "metadata": {"labels": {"a": "b c"}},
    }
    set_pod_template_defaults(template)
    messages = error_texts(validate_pod_template(template, "spec.template"))
    assert len(messages) == 1
    assert messages[0].startswith('spec.template.labels: Invalid value: "b c": a valid label must be')


def spec_update_errors(change: JsonObject, **spec: Any) -> list[str]:
    return update_errors(create_valid(pod_manifest(**spec)), pod_manifest(**spec | change))


IMMUTABLE = "spec: Forbidden: pod updates may not change fields other than `spec.containers[*].image`,"


def test_images_deadlines_and_tolerations_may_change() -> None:
    assert spec_update_errors({"containers": [{"name": "c", "image": "j"}], "activeDeadlineSeconds": 5}) == []
    assert spec_update_errors({"tolerations": [{"key": "a", "operator": "Exists"}]}) == []


def test_update_rejects_changes_to_other_spec_fields() -> None:
    for change in ({"nodeName": "n"}, {"containers": [{"name": "c", "image": "i", "command": ["x"]}]}):
        messages = spec_update_errors(change)
        assert len(messages) == 1
        assert messages[0].startswith(IMMUTABLE)


def test_update_cannot_add_containers() -> None:
    containers = [{"name": "c", "image": "i"}, {"name": "d", "image": "i"}]
    text = "spec.containers: Forbidden: pod updates may not add or remove containers"
    assert spec_update_errors({"containers": containers}) == [text]


def test_active_deadline_can_only_decrease() -> None:
    assert spec_update_errors({"activeDeadlineSeconds": 9}, activeDeadlineSeconds=30) == []
    assert spec_update_errors({"activeDeadlineSeconds": 30}, activeDeadlineSeconds=30) == []
    text = "spec.activeDeadlineSeconds: Invalid value: 60: must be less than or equal to previous value"
    assert spec_update_errors({"activeDeadlineSeconds": 60}, activeDeadlineSeconds=30) == [text]


def test_update_cannot_remove_tolerations() -> None:
    old = [{"key": "a", "operator": "Exists", "effect": "NoExecute"}]
    text = "spec.tolerations: Forbidden: existing toleration can not be modified except its tolerationSeconds"
    assert spec_update_errors({"tolerations": []}, tolerations=old) == [text]
    assert spec_update_errors({"tolerations": [{**old[0], "tolerationSeconds": 3}]}, tolerations=old) == []


def test_gated_pod_can_add_node_selector_but_not_gates() -> None:
    gates = [{"name": "g"}]
    assert spec_update_errors({"schedulingGates": [], "nodeSelector": {"a": "b"}}, schedulingGates=gates) == []
    text = "spec.schedulingGates[0].name: Forbidden: only deletion is allowed, but found new scheduling gate 'h'"
    assert spec_update_errors({"schedulingGates": [{"name": "h"}]}, schedulingGates=gates) == [text]


def test_negative_grace_period_becomes_one_second() -> None:
    """Templates keep the negative value and get a warning instead."""
    old, _, warnings = run_create(pod_manifest(terminationGracePeriodSeconds=-1))
    assert old["spec"]["terminationGracePeriodSeconds"] == 1
    assert not warnings
    template = {"spec": {"terminationGracePeriodSeconds": -1}}
    assert get_pod_template_warnings(template, "spec.template") == [
        "spec.template.spec.terminationGracePeriodSeconds: must be >= 0; negative values are invalid and will be "
        "treated as 1"
    ]


def status_update_errors(old_status: JsonObject, new_status: JsonObject, **spec: Any) -> list[str]:
    old = create_valid(pod_manifest(**spec))
    old["status"] |= old_status
    return update_errors(old, {**pod_manifest(**spec), "status": new_status}, "status")


def test_terminated_container_restart_depends_on_restart_policy() -> None:
    def statuses(state: JsonObject) -> JsonObject:
        return {"containerStatuses": [{"name": "c", "state": state, "image": "i"}]}

    terminated, running = statuses({"terminated": {"exitCode": 0}}), statuses({"running": {}})
    text = "status.containerStatuses[0].state: Forbidden: may not be transitioned to non-terminated state"
    assert status_update_errors(terminated, running, restartPolicy="Never") == [text]
    assert status_update_errors(terminated, running, restartPolicy="Always") == []
    failed = statuses({"terminated": {"exitCode": 1}})
    assert status_update_errors(failed, running, restartPolicy="OnFailure") == []


def test_status_pod_ip_is_validated() -> None:
    assert status_update_errors({}, {"podIP": "10.0.0.1"}) == []
    assert status_update_errors({}, {"podIP": "x"}) == [f'status.podIPs[0]: Invalid value: "x": {BAD_IP}']


def test_ephemeral_containers_can_be_added_but_not_removed() -> None:
    old = create_valid(pod_manifest())
    body = pod_manifest()
    body["spec"]["ephemeralContainers"] = [{"name": "debug", "image": "i", "targetContainerName": "c"}]
    new = update_valid(old, body, "ephemeralcontainers")
    assert new["metadata"]["generation"] == 2
    assert update_errors(new, pod_manifest(), "ephemeralcontainers") == [
        'spec.ephemeralContainers: Forbidden: existing ephemeral containers "debug" may not be removed\n'
    ]


def test_dotted_name_deprecated_label_and_duplicate_env_warn() -> None:
    body = pod_manifest(
        {"env": [{"name": "A", "value": "1"}, {"name": "A", "value": "2"}]}, nodeSelector={"beta.kubernetes.io/os": "l"}
    )
    body["metadata"]["name"] = "dots.in.name"
    assert create_warnings(body) == [
        "metadata.name: this is used in the Pod's hostname, which can result in surprising behavior; a DNS label is "
        "recommended: [must not contain dots]",
        'spec.nodeSelector[beta.kubernetes.io/os]: deprecated since v1.14; use "kubernetes.io/os" instead',
        'spec.containers[0].env[1]: hides previous definition of "A", which may be dropped when using apply',
    ]


@pytest.mark.parametrize(("value", "warnings"), [("$(A)", 1), ("$(A):more", 0)])
def test_duplicate_env_warns_unless_it_extends_the_previous_value(value: str, warnings: int) -> None:
    body = pod_manifest({"env": [{"name": "A", "value": "1"}, {"name": "A", "value": value}]})
    assert len(create_warnings(body)) == warnings


def test_template_warnings_include_field_path() -> None:
    template = {"spec": {"imagePullSecrets": [{"name": "a"}, {"name": "a"}]}}
    assert get_pod_template_warnings(copy.deepcopy(template), "spec.template") == [
        'spec.template.spec.imagePullSecrets[1].name: duplicate name "a"'
    ]
