"""Test the warnings that kubectl shows for simulator annotations."""

from kube32_sim.fault_kinds import NODE_FAULT_SYNTAX
from tests.support.waiting import until

UNKNOWN_ANNOTATION = (
    "sim.kube32.io/run-secs is not recognized on a Pod; supported annotations: sim.kube32.io/run-seconds, "
)


def test_misspelled_annotation_produces_warning_and_event(kubectl):
    created = kubectl.run("run", "p", "--image=i", "--annotations=sim.kube32.io/run-secs=1")
    assert created.stderr.startswith(f"Warning: annotation {UNKNOWN_ANNOTATION}")
    until(lambda: UNKNOWN_ANNOTATION in kubectl("events", "--for=pod/p"), "an event about the annotation")
    changed = kubectl.run("annotate", "pod", "p", "sim.kube32.io/run-secs-", "sim.kube32.io/exit-code=ok")
    assert changed.stderr == (
        "Warning: annotation sim.kube32.io/exit-code is not an exit code between 0 and 255: 'ok'\n"
    )


def test_pod_that_never_completes_produces_warning(kubectl):
    """Without the warning, a command such as `kubectl wait` would hang with no explanation."""
    warning = (
        "Warning: on a simulated node, the containers run until the pod is deleted; "
        "to end them, use a ContainerBehavior or sim.kube32.io/run-seconds\n"
    )
    assert kubectl.run("run", "p", "--image=i", "--restart=Never").stderr == warning
    assert kubectl.run("label", "pod", "p", "a=b").stderr == ""
    assert kubectl.run("run", "q", "--image=i").stderr == ""
    job_stderr = kubectl.run("create", "job", "j", "--image=i", "--dry-run=server").stderr
    assert job_stderr == ""


def test_unknown_node_fault_produces_warning_and_event(kubectl):
    result = kubectl.run("annotate", "node", "esp32-node-02", "sim.kube32.io/fault=broken")
    try:
        message = f"annotation sim.kube32.io/fault is not one of {NODE_FAULT_SYNTAX}: 'broken'"
        assert result.stderr == f"Warning: {message}\n"
        until(lambda: message in kubectl("events", "--for=node/esp32-node-02", "-n", "default"), "a warning event")
    finally:
        kubectl("annotate", "node", "esp32-node-02", "sim.kube32.io/fault-")


def test_attached_run_ends_when_an_annotation_stops_the_container(kubectl):
    with kubectl.streaming("run", "p", "--attach", "--rm", "--image=i", "--restart=Never") as lines:
        lines.wait_for(lambda line: "command prompt" in line, "kubectl attaches")
        kubectl("annotate", "pod", "p", "sim.kube32.io/run-seconds=0", "sim.kube32.io/exit-code=3")
        lines.wait_for(lambda line: "terminated (Error)" in line, "end")
