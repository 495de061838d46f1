"""Test that explanations, timeouts and failure reports say why containers fail."""

from collections.abc import Iterator

import pytest

from kube32_sim import Cluster
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.client import DEPLOYMENTS, JOBS, PODS, Resource
from kube32_sim.testing import Kube32
from tests.support.commands import RunCommand
from tests.support.explanations import explain
from tests.support.handles import BlockingClient
from tests.support.objects import claim_manifest, container, deployment, job, pod, with_kind

BEHAVIORS = Resource("sim.kube32.io", "v1alpha1", "containerbehaviors")
CRASH = ["sh", "-c", "for n in 1 2 3 4 5 6; do echo line $n; done; exit 3"]
LAST_LINES = ["line 2", "line 3", "line 4", "line 5", "line 6"]
FAILING_EXEC = {"exec": {"command": ["sh", "-c", "echo no database; exit 1"]}}
PASSING_EXEC = {"exec": {"command": ["true"]}}


@pytest.fixture
def cluster() -> Iterator[Kube32]:
    with Cluster(profile="kubernetes", clock="virtual") as cluster:
        yield cluster


def run_pod(cluster: Kube32, spec: JsonObject, behavior: JsonObject | None = None, seconds: int = 100) -> JsonObject:
    if behavior is not None:
        BlockingClient(cluster).create(BEHAVIORS, "", {"metadata": {"name": "b"}, "spec": behavior})
    BlockingClient(cluster).create(PODS, "default", pod("p", spec=spec))
    cluster.advance(seconds)
    return explain(cluster, "Pod", "p")


def with_container(**fields: object) -> JsonObject:
    return {"containers": [container(**fields)]}


def test_crash_loop_shows_reason_exit_code_restart_count_and_last_log_lines(cluster: Kube32) -> None:
    status = run_pod(cluster, with_container(command=CRASH))
    restarts = BlockingClient(cluster).get(PODS, "default", "p")["status"]["containerStatuses"][0]["restartCount"]
    assert status["summary"].endswith(" (CrashLoopBackOff)")
    assert status["problems"] == [
        f"container c is in CrashLoopBackOff; it last exited with code 3 (Error), restart count {restarts}"
    ]
    assert status["logs"] == [{"pod": "p", "container": "c", "lines": LAST_LINES, "text": "\n".join(LAST_LINES)}]


CASES = {
    "oom": (
        with_container(resources={"limits": {"memory": "64Mi"}}) | {"restartPolicy": "Never"},
        {"runs": [{"reason": "OOMKilled"}]},
        "container c exited with code 137 (OOMKilled, memory limit 64Mi), restart count 0",
    ),
    "start-error": (
        {"restartPolicy": "Never"},
        {"runs": [{"reason": "StartError", "exitCode": 128, "message": "no such file"}]},
        "container c exited with code 128 (StartError), restart count 0: no such file",
    ),
    "init": (
        {"initContainers": [container(name="setup", command=CRASH)]},
        None,
        "init container setup is in CrashLoopBackOff; it last exited with code 3",
    ),
    "pull": ({}, {"imagePull": {"error": "not found"}}, 'Back-off pulling image "i": ErrImagePull: not found'),
    "variable": (
        with_container(envFrom=[{"secretRef": {"name": "db"}}]),
        None,
        'container c cannot start: CreateContainerConfigError: secret "db" not found',
    ),
    "volume": (
        with_container(volumeMounts=[{"name": "v", "mountPath": "/v"}])
        | {"volumes": [{"name": "v", "configMap": {"name": "app"}}]},
        None,
        'waiting for its volumes: FailedMount: MountVolume.SetUp failed for volume "v" : configmap "app" not found',
    ),
    "liveness": (with_container(livenessProbe=FAILING_EXEC), None, "stopped it: Liveness probe failed: no database"),
    "startup": (with_container(startupProbe=FAILING_EXEC), None, "stopped it: Startup probe failed: no database"),
    "hook": (with_container(lifecycle={"postStart": FAILING_EXEC}), None, "stopped it: FailedPostStartHook"),
    "deadline": ({"activeDeadlineSeconds": 5}, None, "Failed: DeadlineExceeded: Pod was active"),
    "gate": ({"readinessGates": [{"conditionType": "lb"}]}, None, 'pod readiness gate "lb" does not exist'),
    "clean-exit": (with_container(command=["true"]), None, "CrashLoopBackOff; it last exited with code 0 (Completed)"),
    "oom-without-limit": ({}, {"runs": [{"reason": "OOMKilled"}]}, "with code 137 (OOMKilled), restart count"),
    "started": (with_container(startupProbe=PASSING_EXEC, readinessProbe=FAILING_EXEC), None, "not ready: Readiness"),
    "two-probes": (with_container(livenessProbe=FAILING_EXEC, readinessProbe=FAILING_EXEC), None, "it: Liveness probe"),
}


@pytest.mark.parametrize(("spec", "behavior", "expected"), CASES.values(), ids=CASES)
def test_first_problem_names_the_failure(
    cluster: Kube32, spec: JsonObject, behavior: JsonObject | None, expected: str
) -> None:
    (problem,) = run_pod(cluster, spec, behavior)["problems"]
    assert expected in problem


def test_running_container_shows_the_log_of_the_run_that_failed(cluster: Kube32) -> None:
    runs = [{"exitCode": 2, "log": "broken\n"}, {"duration": "forever", "log": "fine\n"}]
    status = run_pod(cluster, {}, {"runs": runs})
    assert status["problems"] == ["container c last exited with code 2 (Error), restart count 1"]
    assert status["logs"][0]["lines"] == ["broken"]
    assert status["summary"] == "Running on linux-0"


def test_probe_that_stopped_an_earlier_run_is_not_blamed_for_a_later_exit(cluster: Kube32) -> None:
    runs = [{"duration": "forever"}, {"exitCode": 2}]
    spec = with_container(livenessProbe=FAILING_EXEC) | {"terminationGracePeriodSeconds": 1}
    (problem,) = run_pod(cluster, spec, {"runs": runs})["problems"]
    assert "code 2" in problem
    assert "probe" not in problem


def test_healthy_pod_has_no_problems(cluster: Kube32) -> None:
    status = run_pod(cluster, with_container(readinessProbe=PASSING_EXEC))
    assert status.keys().isdisjoint({"problems", "logs"})
    assert status["summary"] == "Running on linux-0"


def test_each_container_shows_the_failure_of_its_own_probe(cluster: Kube32) -> None:
    late = container(name="late", readinessProbe=FAILING_EXEC | {"initialDelaySeconds": 600})
    status = run_pod(cluster, {"containers": [late, container(readinessProbe=FAILING_EXEC)]})
    assert status["summary"] == "Running on linux-0 (Unhealthy)"
    assert status["problems"] == [
        "container c is not ready: Readiness probe failed: no database",
        "container late is not ready: its readiness probe has not succeeded",
    ]


def test_pending_pod_names_only_its_own_unbound_claim(cluster: Kube32) -> None:
    for name in ("data", "other"):
        cluster.create(claim_manifest(name, storageClassName="fast"))
    status = run_pod(cluster, {"volumes": [{"name": "v", "persistentVolumeClaim": {"claimName": "data"}}]})
    assert status["problems"] == [
        'PersistentVolumeClaim data is not bound: storageclass.storage.k8s.io "fast" not found'
    ]


def test_pending_pod_without_a_more_specific_cause_has_the_message_of_the_scheduler(cluster: Kube32) -> None:
    status = run_pod(cluster, {"volumes": [{"name": "v", "persistentVolumeClaim": {"claimName": "data"}}]})
    assert status["problems"] == ['0/2 nodes are available: persistentvolumeclaim "data" not found.']


def test_workload_leads_with_its_unbound_claim(cluster: Kube32) -> None:
    cluster.create(claim_manifest("data", storageClassName="fast"))
    workload = deployment("web")
    workload["spec"]["template"]["spec"]["volumes"] = [{"name": "v", "persistentVolumeClaim": {"claimName": "data"}}]
    cluster.create(with_kind("Deployment", workload))
    cluster.advance(5)
    cause, consequence, *_ = explain(cluster, "Deployment", "web")["problems"]
    assert cause.startswith("PersistentVolumeClaim data is not bound")
    assert consequence.endswith("unbound immediate PersistentVolumeClaims.")


def require(field: str, key: str, value: str) -> JsonObject:
    term = {field: [{"key": key, "operator": "In", "values": [value]}]}
    return {"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": [term]}}}


@pytest.mark.parametrize(
    ("constraint", "remedy"),
    [
        ({"nodeSelector": {"kubernetes.io/hostname": "esp32-node-01"}}, "make its node esp32-node-01 a larger board"),
        ({"nodeSelector": {"kube32.io/board": "generic"}}, "and let the pod's nodeSelector allow it"),
        ({"affinity": require("matchExpressions", "zone", "north")}, "and let the pod's node affinity allow it"),
        ({"affinity": require("matchFields", "metadata.name", "esp32-node-01")}, "make its node esp32-node-01"),
    ],
)
def test_advice_to_get_a_larger_board_respects_where_the_pod_may_run(constraint: JsonObject, remedy: str) -> None:
    with Cluster(firmware="0.2", clock="virtual") as cluster:
        status = run_pod(
            cluster, with_container(resources={"requests": {"esp32.io/psram": "4Mi"}}) | constraint, seconds=5
        )
    assert remedy in status["hints"][0]


def test_pod_that_is_pinned_to_a_board_is_not_advised_linux_nodes() -> None:
    pin = {"nodeSelector": {"kubernetes.io/hostname": "esp32-node-01"}}
    with Cluster(clock="virtual") as cluster:
        status = run_pod(cluster, with_container(resources={"requests": {"memory": "4Mi"}}) | pin, seconds=5)
    assert "make its node esp32-node-01 a larger board" in status["hints"][0]


def test_cron_job_has_only_the_problems_of_its_latest_run(cluster: Kube32) -> None:
    def run(script: str, seconds: int) -> JsonObject:
        template = {"spec": with_container(command=["sh", "-c", script]) | {"restartPolicy": "Never"}}
        spec = {"schedule": "* * * * *", "jobTemplate": {"spec": {"backoffLimit": 0, "template": template}}}
        cluster.apply({"apiVersion": "batch/v1", "kind": "CronJob", "metadata": {"name": "report"}, "spec": spec})
        cluster.advance(seconds)
        return explain(cluster, "CronJob", "report")

    assert [log["lines"] for log in run("echo first; exit 1", 70)["logs"]] == [["first"]]
    assert [log["lines"] for log in run("echo second; exit 1", 60)["logs"]] == [["second"]]
    recovered = run("true", 600)
    assert not {"problems", "logs"} & recovered.keys()
    assert recovered["notes"][0].startswith("an earlier run has failed: Job report-")


@pytest.mark.parametrize("kind", ["Pod", "Deployment"])
def test_module_that_no_board_has_is_a_problem_with_a_remedy(kind: str) -> None:
    workload = deployment("web")
    workload["spec"]["template"]["spec"] = with_container(image="wasm://embedded/ecko")
    with Cluster(firmware="0.2", clock="virtual") as cluster:
        cluster.create(with_kind("Deployment", workload))
        cluster.advance(5)
        name = cluster.list(kind.lower())[0]["metadata"]["name"]
        assert any("did you mean wasm://embedded/echo?" in line for line in explain(cluster, kind, name)["problems"])


def test_termination_message_that_repeats_the_log_is_shown_once(cluster: Kube32) -> None:
    status = run_pod(cluster, with_container(command=CRASH, terminationMessagePolicy="FallbackToLogsOnError"))
    assert status["logs"][0]["lines"][-1] == "line 6"
    assert "line 6" not in str(status | {"logs": []})


@pytest.mark.parametrize(
    ("kind", "summary"), [("Deployment", "0 of 2 replicas ready, 2 up to date"), ("Job", "Failed")]
)
def test_workload_leads_with_one_example_of_its_failing_pods(cluster: Kube32, kind: str, summary: str) -> None:
    if kind == "Job":
        template = {"spec": with_container(command=CRASH) | {"restartPolicy": "Never"}}
        BlockingClient(cluster).create(JOBS, "default", job("web", template, backoffLimit=1))
    else:
        web = deployment("web", 2)
        web["spec"]["template"]["spec"] = with_container(command=CRASH)
        BlockingClient(cluster).create(DEPLOYMENTS, "default", web)
    cluster.advance(100)
    status = explain(cluster, kind, "web")
    assert status["summary"].startswith(summary)
    assert "exited with code 3 (Error)" in status["problems"][0]
    assert all(item["metadata"]["name"] in status["problems"][0] for item in BlockingClient(cluster).list(PODS).items)
    assert [log["lines"] for log in status["logs"]] == [LAST_LINES]


def test_board_shows_exit_code_and_log() -> None:
    with Cluster(clock="virtual") as cluster:
        status = run_pod(cluster, {}, {"runs": [{"exitCode": 3, "log": "trap\n"}]})
    assert "exited with code 3" in status["problems"][0]
    assert status["logs"][0]["lines"] == ["trap"]
    assert "hints" not in status


def test_command_and_timeout_lead_with_the_failure_and_escape_control_characters(
    cluster: Kube32, run_cli: RunCommand
) -> None:
    run_pod(cluster, {}, {"runs": [{"exitCode": 3, "log": "\x1b[2Jgone\n", "message": "\x1b]0;title\x07"}]})
    result = run_cli("why", "p", "--server", cluster.url)
    assert result.exit_code == 0
    output = result.stdout
    with pytest.raises(TimeoutError) as timeout:
        cluster.wait_for("pod/p", "jsonpath={.status.phase}=Succeeded", timeout="1s")
    assert output.index("code 3") < output.index("gone") < output.index("Scheduled")
    for text in (output, str(timeout.value)):
        assert "\x1b" not in text
        assert "\\x1b[2Jgone" in text
        assert "\\x1b]0;title\\x07" in text


def test_evicted_pod_shows_the_eviction_instead_of_its_exit_code(cluster: Kube32) -> None:
    run_pod(cluster, {}, seconds=5)
    cluster.fault("pod/p", "evict")
    cluster.advance(60)
    status = explain(cluster, "Pod", "p")
    assert status["summary"].endswith(" (Evicted)")
    (problem,) = status["problems"]
    assert problem.startswith("Failed: Evicted: The node was low on resource: memory")


def list_faults(cluster: Kube32, name: str) -> list[str]:
    links = explain(cluster, "Pod", name)["causes"]
    return [link["message"] for link in links if link["reason"].startswith("Fault")]


def test_history_lists_the_faults_of_a_pod(cluster: Kube32) -> None:
    run_pod(cluster, with_container())
    cluster.fault("pod/p", "crash:3")
    cluster.fault("pod/p", "evict")
    assert [text.partition(", injected by ")[0] for text in list_faults(cluster, "p")] == [
        "crash:3 in container c",
        "evict",
    ]


def test_history_lists_the_node_fault_that_ended_or_rejected_a_pod(cluster: Kube32) -> None:
    cluster.fault("linux-0", "memory-pressure")
    cluster.heal("linux-0")
    run_pod(cluster, {"nodeName": "linux-0"})
    cluster.fault("linux-0", "disk-pressure")
    BlockingClient(cluster).create(PODS, "default", pod("rejected", spec={"nodeName": "linux-0"}))
    cluster.advance(5)
    for name in ("p", "rejected"):
        assert [text.rpartition(" -> ")[2] for text in list_faults(cluster, name)] == ["disk-pressure"]


def test_pod_that_waits_for_a_bus_names_the_driver_that_holds_it() -> None:
    with Cluster(clock="virtual", nodes=1) as cluster:
        spec = {"driver": "bme688", "nodeName": "esp32-node-01", "activation": "Always"}
        cluster.create({"apiVersion": "kube32.io/v1", "kind": "Device", "metadata": {"name": "air"}, "spec": spec})
        cluster.advance(5)
        cluster.create(with_kind("Pod", pod("p", requests={"esp32.io/i2c-bus-0": "1"})))
        cluster.advance(5)
        (problem,) = explain(cluster, "Pod", "p")["problems"]
    assert "BusInUse" in problem
    assert "default/air-driver" in problem
