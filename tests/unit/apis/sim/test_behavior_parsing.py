"""Test what the spec of a ContainerBehavior means, and which specs are invalid."""

from math import inf
from typing import Any

import pytest

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.sim import container_behaviors
from kube32_sim.apis.sim.container_behaviors import AttemptBehavior, ContainerBehavior, SetupFailure
from tests.support.objects import container, pod


def parse(**spec: Any) -> ContainerBehavior:
    assert list(container_behaviors.validate_spec(spec)) == []
    return container_behaviors.parse_container_behavior({"metadata": {"name": "b"}, "spec": spec})


@pytest.mark.parametrize(
    ("run", "expected"),
    [
        ({"log": "a"}, AttemptBehavior(log="a")),
        ({"duration": "forever"}, AttemptBehavior(duration=inf)),
        ({"exitCode": 0}, AttemptBehavior(duration=1, exit_code=0)),
        ({"duration": "1m", "exitCode": 255}, AttemptBehavior(duration=60, exit_code=255)),
        ({"reason": "OOMKilled"}, AttemptBehavior(1, exit_code=137, reason="OOMKilled", is_startup_crash=True)),
    ],
)
def test_last_run_repeats_with_its_implied_duration_and_exit_code(run: JsonObject, expected: AttemptBehavior) -> None:
    assert parse(runs=[{"exitCode": 9}, run]).get_run(5) == expected


def test_setup_failure_is_not_an_attempt_and_lasts_forever_if_it_is_last() -> None:
    behavior = parse(runs=[{"reason": "CreateContainerError"}, {}, {"reason": "CreateContainerError", "message": "m"}])
    assert behavior.runs == (AttemptBehavior(),)
    assert behavior.setup_failures == (
        SetupFailure(attempt=0, reason="CreateContainerError", message="context deadline exceeded", duration=10),
        SetupFailure(attempt=1, reason="CreateContainerError", message="m", duration=inf),
    )


@pytest.mark.parametrize("field", ["image", "container", "command", "namespace", "labelSelector"])
def test_every_field_of_match_must_match(field: str) -> None:
    match = {"image": "etl:*", "container": "c", "command": "run -v", "namespace": "ns", "labelSelector": "a=b"}
    target = pod(namespace="ns", labels={"a": "b"}), container(image="etl:1", command=["run"], args=["-v"])
    assert parse(match=match).matches(*target, node_labels={})
    assert not parse(match=match | {field: "other"}).matches(*target, node_labels={})


@pytest.mark.parametrize(
    ("spec", "invalid_fields"),
    [
        ({"match": {"namespace": "A", "labelSelector": "("}}, ["spec.match.namespace", "spec.match.labelSelector"]),
        ({"imagePull": {"duration": "forever"}, "user": "a b"}, ["spec.imagePull.duration", "spec.user"]),
        ({"readyAfter": "soon", "stopAfter": -1}, ["spec.readyAfter", "spec.stopAfter"]),
        ({"usage": {"cpu": "-1", "memory": "1Mi"}}, ["spec.usage.cpu"]),
        ({"exec": [{"exitCode": -1}]}, ["spec.exec[0].exitCode"]),
        ({"runs": [{"duration": "-1s", "exitCode": 256}]}, ["spec.runs[0].duration", "spec.runs[0].exitCode"]),
        ({"runs": [{"reason": "Custom", "exitCode": 1}, {"reason": "Custom"}]}, ["spec.runs[1].reason"]),
        ({"runs": [{"reason": "Evicted", "exitCode": 1}]}, ["spec.runs[0].reason"]),
        ({"runs": [{"reason": "CreateContainerError", "exitCode": 1}]}, ["spec.runs[0].reason"]),
        ({"runs": [{"reason": "createcontainererror"}]}, ["spec.runs[0].reason"]),
    ],
)
def test_invalid_spec_is_rejected(spec: JsonObject, invalid_fields: list[str]) -> None:
    assert [error.field for error in container_behaviors.validate_spec(spec)] == invalid_fields
