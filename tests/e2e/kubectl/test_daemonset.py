"""DaemonSet rollouts and validation with kubectl."""

import json

import pytest

from tests.support import objects
from tests.support.text import rows


def daemonset(**pod):
    template = objects.pod_template("agent", containers=[objects.container(image="agent:1")], **pod)
    return json.dumps(objects.with_kind("DaemonSet", objects.workload("agent", template=template)))


@pytest.mark.slow
def test_rollout_restart_replaces_all_pods(kubectl):
    assert kubectl("apply", "-f", "-", stdin=daemonset()) == "daemonset.apps/agent created\n"
    done = 'daemon set "agent" successfully rolled out\n'
    assert kubectl("rollout", "status", "daemonset/agent").endswith(done)
    (row,) = rows(kubectl("get", "daemonset", "agent"))
    assert [row[column] for column in ("DESIRED", "CURRENT", "READY", "UP-TO-DATE", "AVAILABLE")] == ["2"] * 5
    before = kubectl("get", "pods", "-o", "name").split()
    assert kubectl("rollout", "restart", "daemonset/agent") == "daemonset.apps/agent restarted\n"
    assert kubectl("rollout", "status", "daemonset/agent").endswith(done)
    after = kubectl("get", "pods", "-o", "name").split()
    assert (len(after), set(before) & set(after)) == (2, set())


def test_set_image_rolls_out_and_delete_removes_pods(kubectl):
    kubectl("apply", "-f", "-", stdin=daemonset())
    kubectl("rollout", "status", "daemonset/agent")
    kubectl("set", "image", "daemonset/agent", "c=agent:2")
    kubectl("rollout", "status", "daemonset/agent")
    images = kubectl("get", "pods", "-o", "jsonpath={.items[*].spec.containers[0].image}")
    assert images == "agent:2 agent:2"
    kubectl("delete", "daemonset", "agent")
    kubectl("wait", "--for=delete", "pods", "-l", "app=agent")


def test_restart_policy_other_than_always_is_rejected(kubectl):
    assert kubectl.fails("apply", "-f", "-", stdin=daemonset(restartPolicy="OnFailure")).endswith(
        '"agent" is invalid: spec.template.spec.restartPolicy: Unsupported value: "OnFailure": '
        'supported values: "Always"\n'
    )
