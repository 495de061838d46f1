"""Test the errors and warnings that kubectl shows for simulator annotations."""

from kube32_sim.fault_kinds import NODE_FAULT_SYNTAX


def test_misspelled_annotation_is_rejected_with_the_nearest_name(kubectl):
    created = kubectl.run("run", "p", "--image=i", "--annotations=sim.kube32.io/run-secs=1")
    assert created.returncode == 1
    assert 'did you mean "sim.kube32.io/run-seconds"?' in created.stderr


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


def test_unknown_node_fault_is_rejected(kubectl):
    result = kubectl.run("annotate", "node", "esp32-node-02", "sim.kube32.io/fault=broken")
    assert result.returncode == 1
    assert f"is not one of {NODE_FAULT_SYNTAX}: 'broken'" in result.stderr


def test_attached_run_ends_when_an_annotation_stops_the_container(kubectl):
    with kubectl.streaming("run", "p", "--attach", "--rm", "--image=i", "--restart=Never") as lines:
        lines.wait_for(lambda line: "command prompt" in line, "kubectl attaches")
        kubectl("annotate", "pod", "p", "sim.kube32.io/run-seconds=0", "sim.kube32.io/exit-code=3")
        lines.wait_for(lambda line: "terminated (Error)" in line, "end")
