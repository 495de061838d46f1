"""Check that the tests in the README, the guides and the examples fail with a broken program.

Each twin is a shown program with one mistake. Other tests run the same projects with the correct programs.
Each case starts pytest, so this module is not among the examples that `.ci/run` checks for every change.
"""

import re
import shutil
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

import pytest

from tests.support.documents import Page, find_block
from tests.support.plugin import Suite
from tests.support.ports import reserve_port
from tests.support.servers import CLONE
from tests.support.shown_projects import (
    write_further_guides_project,
    write_guide_project,
    write_kubelet_guide_project,
    write_readme_project,
)
from tests.support.wasm_project import run_with_real_workers, write_wasm_project

pytestmark = pytest.mark.slow

EXAMPLES = CLONE / "examples"


def write_three_boards_project(suite: Suite) -> None:
    shutil.copytree(EXAMPLES / "aiohttp_kubelet", suite.home, dirs_exist_ok=True)


def write_fleet_project(suite: Suite) -> None:
    shutil.copytree(EXAMPLES / "fleet", suite.home / "fleet", ignore=shutil.ignore_patterns("__pycache__"))
    shutil.copy(EXAMPLES / "agent.yaml", suite.home)


def write_kopf_project(suite: Suite) -> None:
    shutil.copytree(EXAMPLES / "operators/blinky", suite.home / "operators/blinky")
    shutil.copy(EXAMPLES / "testing/pytest.ini", suite.home)
    suite.write(**{"testing/test_operator": Page(EXAMPLES / "testing/test_operator.py").text})


def write_operator_guide_project(suite: Suite) -> None:
    test = find_block(Page("docs/how-to/kubernetes.md").text, "python", "run_locally")
    suite.write(test_operator=test)
    shutil.copytree(EXAMPLES / "operators/blinky", suite.home / "blinky")
    # Another test may be running this operator on its usual port.
    manifest = suite.home / "blinky/operator.yaml"
    manifest.write_text(manifest.read_text(encoding="utf-8").replace("18032", str(reserve_port())), encoding="utf-8")


@dataclass(frozen=True, kw_only=True)
class Twin:
    """A mistake in a shown program, and the line of a shown test that must notice it.

    Attributes:
        test: The test's name. For a parametrized test, add the case that must fail, in brackets.
        old: Text that occurs once in the project's Python files. The mistake replaces it with `new`.
        fails_at: The beginning of the statement that must fail.
    """

    write_project: Callable[[Suite], object]
    test: str
    mistake: str
    old: str
    new: str
    fails_at: str


FAULT_AT_START = "test_board_is_cordoned_after_five_silent_minutes[0s]"
LATER_FAULT = "test_board_is_cordoned_after_five_silent_minutes[6m]"

ONLY_READS = "assert {request.verb for request in kube32.requests()}"
OTHER_BOARD = 'kube32.assert_object("node/esp32-node-01"'
SAME_POD = 'kube32.assert_object("pod/web", pod)'
NODE_IS_READY = 'kube32.wait_for("node/desk", "condition=Ready", timeout="10s")'
STILL_READY = 'kube32.assert_object("node/desk"'
NO_OWN_REPORT = "assert NOT_READY not in accepted"

CORDON = '{"spec": {"unschedulable": True}}'
NOT_READY = '{"status": {"conditions": [{"type": "Ready", "status": "False"}]}}'


def cordon_all_boards(api: str) -> str:
    return f"for each in {api}.list_node().items: {api}.patch_node(each.metadata.name, {CORDON})"


def cordon_healthy_board(api: str) -> str:
    """Return a line that cordons esp32-node-01 with the verb `update`."""
    return (
        f'healthy = {api}.read_node("esp32-node-01"); healthy.spec.unschedulable = True; '
        f'healthy.metadata.resource_version = None; {api}.replace_node("esp32-node-01", healthy)'
    )


# These two replace the last line of the README's script, which has just reported Ready for the first time.
REPORT_ONLY_MEMORY_PRESSURE = """while True:
        time.sleep(5)
        send("PUT", "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases/desk", lease)
        connection = HTTPConnection(sys.argv[1].removeprefix("http://"))
        body = json.dumps({"status": {"conditions": [{"type": "MemoryPressure", "status": "False"}]}})
        connection.request("PATCH", "/api/v1/nodes/desk/status", body, {"Content-Type": "application/merge-patch+json"})
        assert connection.getresponse().status == 200"""

REPORT_NOT_READY_AFTER_A_MINUTE = f"""for seconds in range(5, 3600, 5):
        time.sleep(5)
        send("PUT", "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases/desk", lease)
        if seconds >= 60:
            send("PATCH", "/api/v1/nodes/desk", {NOT_READY})"""

# This replaces the end of the guide's `cordon_silent_boards`, so that a twin can change both its rule and its period.
CORDON_LOOP = f"""if datetime.now(UTC) - lease.spec.renew_time > timedelta(minutes=5):
                client.CoreV1Api().patch_node(lease.metadata.name, {CORDON})
        time.sleep(30)"""

COUNT_FROM_START = f"""started = globals().setdefault("started", datetime.now(UTC))
            is_silent = datetime.now(UTC) - lease.spec.renew_time > timedelta(seconds=15)
            if is_silent and datetime.now(UTC) - started > timedelta(minutes=5):
                client.CoreV1Api().patch_node(lease.metadata.name, {CORDON})
        time.sleep(30)"""

# The mistake is the default of 0, for a board that the program has not seen renew its Lease.
COUNT_FROM_SEEN_RENEWAL = f"""name, renewed = lease.metadata.name, lease.spec.renew_time
            first, last_seen = globals().setdefault("first", {{}}), globals().setdefault("last_seen", {{}})
            if first.setdefault(name, renewed) != renewed:
                last_seen[name] = renewed.timestamp()
            if time.time() - renewed.timestamp() > 15 and time.time() - last_seen.get(name, 0) > 300:
                client.CoreV1Api().patch_node(name, {CORDON})
        time.sleep(30)"""

DROP_LOST_PODS = """
@kopf.on.event("nodes")
def drop_lost_pods(name, spec, **_):
    for pod in list_pods("default", "hall") if spec.get("taints") else ():
        if pod.spec.node_name == name:
            client.AppsV1Api().patch_namespaced_deployment("hall", "default", {"spec": {"replicas": 1}})
            client.CoreV1Api().delete_namespaced_pod(pod.metadata.name, "default", grace_period_seconds=0)


def build_deployment("""

TWINS = [
    *(
        Twin(
            write_project=write_fleet_project,
            test="test_rollout_halts_at_the_failing_batch",
            mistake=mistake,
            old=old,
            new=new,
            fails_at=fails_at,
        )
        for mistake, old, new, fails_at in [
            ("ignores-restarts", ' and container["restartCount"] == 0', "", "assert roll_out("),
            (
                "uses-the-models",
                "    for zone in ZONES:",
                "    core.list_node()\n    for zone in ZONES:",
                "assert roll_out(",
            ),
            (
                "updates-all-zones",
                "in list_agents(core, boards):",
                'in read(core.list_namespaced_pod, "default"):',
                "assert list_updated_zones(",
            ),
        ]
    ),
    Twin(
        write_project=write_kubelet_guide_project,
        test="test_power_cut",
        mistake="never-rejoins",
        old=", tolerate=[409]",
        new="",
        fails_at=NODE_IS_READY,
    ),
    Twin(
        write_project=write_kubelet_guide_project,
        test="test_busy_half_hour",
        mistake="registers-after-every-error",
        old="time.sleep(min(interval, 1))",
        new="time.sleep(min(interval, 1)); self.is_registered = False",
        fails_at=NO_OWN_REPORT,
    ),
    Twin(
        write_project=write_kubelet_guide_project,
        test="test_busy_half_hour",
        mistake="reports-not-ready-after-an-error",
        old="time.sleep(min(interval, 1))",
        new=f"""with suppress(OSError, HTTPException):
                    self.send("PATCH", "/api/v1/nodes/desk", {NOT_READY})
                time.sleep(min(interval, 1))""",
        fails_at=NO_OWN_REPORT,
    ),
    *(
        Twin(
            write_project=write_readme_project,
            test="test_node_is_ready_until_the_script_is_killed",
            mistake=f"registers-after-{minutes}-minutes",
            old='send("POST"',
            new=f'time.sleep({minutes} * 60); send("POST"',
            fails_at='kube32.wait_for("node/desk", "condition=Ready", timeout="1m")',
        )
        for minutes in (9, 15)
    ),
    Twin(
        write_project=write_readme_project,
        test="test_node_is_ready_until_the_script_is_killed",
        mistake="erases-ready-with-a-merge-patch",
        old="time.sleep(5)",
        new=REPORT_ONLY_MEMORY_PRESSURE,
        fails_at=STILL_READY,
    ),
    Twin(
        write_project=write_readme_project,
        test="test_node_is_ready_until_the_script_is_killed",
        mistake="reports-not-ready-after-a-minute",
        old="time.sleep(5)",
        new=REPORT_NOT_READY_AFTER_A_MINUTE,
        fails_at=STILL_READY,
    ),
    Twin(
        write_project=write_guide_project,
        test="test_healthy_boards_are_left_alone",
        mistake="cordons-a-healthy-board",
        old="def cordon_lost_boards():",
        new=f"def cordon_lost_boards():\n    {cordon_healthy_board('core')}",
        fails_at=ONLY_READS,
    ),
    Twin(
        write_project=write_guide_project,
        test="test_lost_board_is_cordoned",
        mistake="cordons-a-healthy-board",
        old="def cordon_lost_boards():",
        new=f"def cordon_lost_boards():\n    {cordon_healthy_board('core')}",
        fails_at=OTHER_BOARD,
    ),
    Twin(
        write_project=write_guide_project,
        test="test_lost_board_is_cordoned",
        mistake="cordons-all-boards",
        old=f"core.patch_node(node.metadata.name, {CORDON})",
        new=cordon_all_boards("core"),
        fails_at=OTHER_BOARD,
    ),
    Twin(
        write_project=write_guide_project,
        test=FAULT_AT_START,
        mistake="cordons-a-healthy-board",
        old="time.sleep(30)",
        new=f"{cordon_healthy_board('client.CoreV1Api()')}; time.sleep(30)",
        fails_at=ONLY_READS,
    ),
    Twin(
        write_project=write_guide_project,
        test=FAULT_AT_START,
        mistake="cordons-all-boards",
        old=f"client.CoreV1Api().patch_node(lease.metadata.name, {CORDON})",
        new=cordon_all_boards("client.CoreV1Api()"),
        fails_at=OTHER_BOARD,
    ),
    Twin(
        write_project=write_guide_project,
        test=FAULT_AT_START,
        mistake="cordons-after-250-seconds",
        old="timedelta(minutes=5)",
        new="timedelta(seconds=250)",
        fails_at=ONLY_READS,
    ),
    Twin(
        write_project=write_guide_project,
        test=FAULT_AT_START,
        mistake="cordons-at-once-unless-it-has-seen-a-renewal",
        old=CORDON_LOOP,
        new=COUNT_FROM_SEEN_RENEWAL,
        fails_at=ONLY_READS,
    ),
    Twin(
        write_project=write_guide_project,
        test=LATER_FAULT,
        mistake="counts-from-its-own-start",
        old=CORDON_LOOP,
        new=COUNT_FROM_START,
        fails_at=ONLY_READS,
    ),
    Twin(
        write_project=write_guide_project,
        test=LATER_FAULT,
        mistake="cordons-at-once-and-polls-every-five-minutes",
        old=CORDON_LOOP,
        new=CORDON_LOOP.replace("minutes=5", "seconds=15").replace("sleep(30)", "sleep(300)"),
        fails_at=ONLY_READS,
    ),
    Twin(
        write_project=write_guide_project,
        test=LATER_FAULT,
        mistake="cordons-after-four-minutes-and-polls-every-two",
        old=CORDON_LOOP,
        new=CORDON_LOOP.replace("minutes=5", "minutes=4").replace("sleep(30)", "sleep(120)"),
        fails_at=ONLY_READS,
    ),
    Twin(
        write_project=write_further_guides_project,
        test="test_only_a_lost_board_is_cordoned",
        mistake="cordons-a-healthy-board",
        old="while not stop.is_set():",
        new=f"{cordon_healthy_board('api')}\n    while not stop.is_set():",
        fails_at=ONLY_READS,
    ),
    Twin(
        write_project=write_further_guides_project,
        test="test_only_a_lost_board_is_cordoned",
        mistake="cordons-all-boards",
        old=f"api.patch_node(node.metadata.name, {CORDON})",
        new=cordon_all_boards("api"),
        fails_at=OTHER_BOARD,
    ),
    Twin(
        write_project=write_guide_project,
        test="test_running_pod_is_left_alone",
        mistake="replaces-the-pod",
        old="# Run your program here.",
        new="""kube32.delete("pod/web")
    kube32.wait_for("pod/web", "delete")
    kube32.apply({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "web"}, "spec": spec})""",
        fails_at=SAME_POD,
    ),
    Twin(
        write_project=write_guide_project,
        test="test_running_pod_is_left_alone",
        mistake="changes-the-image",
        old="# Run your program here.",
        new="""changed = kube32.get("pod/web")
    changed["spec"]["containers"][0]["image"] = "web:2"
    kube32.patch("pod/web", {"spec": changed["spec"]})""",
        fails_at=SAME_POD,
    ),
    Twin(
        write_project=write_guide_project,
        test="test_running_pod_is_left_alone",
        mistake="deletes-the-node",
        old="# Run your program here.",
        new='kube32.delete("node/" + kube32.get("pod/web")["spec"]["nodeName"])',
        fails_at=SAME_POD,
    ),
    Twin(
        write_project=write_guide_project,
        test="test_node_fails_when_its_script_is_killed",
        mistake="stops-renewing",
        old="time.sleep(min(interval, until_heartbeat))",
        new="time.sleep(3600)",
        fails_at='assert "NodeNotReady" not in',
    ),
    Twin(
        write_project=write_guide_project,
        test="test_node_fails_when_its_script_is_killed",
        mistake="reports-not-ready-from-its-30th-second",
        old='ready = {"type": "Ready", "status": "True", "reason": "KubeletReady"}',
        new="""uptime = time.monotonic() - vars(self).setdefault("started", time.monotonic())
        ready = {"type": "Ready", "status": "True" if uptime < 30 else "False"}""",
        fails_at=STILL_READY,
    ),
    Twin(
        write_project=write_further_guides_project,
        test="test_pod_moves_when_the_script_stops",
        mistake="never-starts-the-pod",
        old='phase not in ("Succeeded", "Failed")',
        new="False",
        fails_at='kube32.assert_object("pod/led", {"spec": {"nodeName": "desk"}',
    ),
    Twin(
        write_project=write_further_guides_project,
        test="test_pod_is_running",
        mistake="takes-pending-for-running",
        old='.status.phase == "Running"',
        new='.status.phase in ("Pending", "Running")',
        fails_at='kube32.assert_object("pod/led", {"status": {"phase": "Running"}})',
    ),
    Twin(
        write_project=write_operator_guide_project,
        test="test_operator_recovers_from_a_missing_permission_and_a_crash",
        mistake="watches-the-wrong-group",
        old='"example.com", "v1"',
        new='"example.org", "v1"',
        fails_at='kube32.wait_for_watch("blinkies")',
    ),
    Twin(
        write_project=write_kopf_project,
        test="test_blinky_is_deleted_after_its_pods",
        mistake="does-not-wait",
        old="if list_pods(namespace, name):",
        new="if False:",
        fails_at='assert kube32.list("pods") == []',
    ),
    Twin(
        write_project=write_kopf_project,
        test="test_pods_move_off_failed_node",
        mistake="drops-the-lost-pod",
        old="def build_deployment(",
        new=DROP_LOST_PODS,
        fails_at="assert len(pods) == 2",
    ),
    Twin(
        write_project=write_three_boards_project,
        test="test_pod_leaves_a_board_that_is_cut_off",
        mistake="reports-all-boards-not-ready",
        old="await asyncio.sleep(1)",
        # It reports only once. Repeated reports could leave the evicted pod without a Ready board, and fail the wait.
        new=f"""if not hasattr(self, "has_reported"):
                    self.has_reported = True
                    for name in ("desk", "hall", "shed"):
                        with suppress(aiohttp.ClientError, TimeoutError):
                            await self.send("PATCH", "/api/v1/nodes/" + name, {NOT_READY})
                await asyncio.sleep(1)""",
        fails_at=NO_OWN_REPORT,
    ),
]


def break_program(project: Path, twin: Twin) -> None:
    sources = {path: path.read_text(encoding="utf-8") for path in project.rglob("*.py")}
    assert sum(source.count(twin.old) for source in sources.values()) == 1, "the shown program has changed"
    for path, source in sources.items():
        path.write_text(source.replace(twin.old, twin.new), encoding="utf-8")


def find_node_id(project: Path, test: str) -> str:
    """Name the test's file too, so that pytest does not import the clients that the other files use."""
    function, _, _ = test.partition("[")
    [path] = (path for path in project.rglob("test_*.py") if f"def {function}(" in path.read_text(encoding="utf-8"))
    return f"{path}::{test}"


@pytest.mark.parametrize("twin", TWINS, ids=lambda twin: f"{twin.test.removeprefix('test_')}-{twin.mistake}")
def test_shown_test_fails_with_a_broken_program(suite: Suite, twin: Twin) -> None:
    twin.write_project(suite)
    break_program(suite.home, twin)

    result = suite.run("-pno:asyncio", find_node_id(suite.home, twin.test))

    assert_fails_at_the_statement(result, twin)


WASM_TWINS = [
    Twin(
        write_project=write_wasm_project,
        test="test_module_runs_and_a_pod_leaves_a_lost_worker",
        mistake="module-never-logs",
        old=r"\x10\x00\x0b",  # call $log
        new=r"\x1a\x1a\x0b",  # drop, drop
        fails_at='assert "hello from Wasm" in',
    ),
    Twin(
        write_project=write_wasm_project,
        test="test_module_runs_and_a_pod_leaves_a_lost_worker",
        mistake="pod-tolerates-a-lost-node",
        old='containers: [{name: main, image: "wasm://embedded/echo"',
        new='tolerations: [{operator: Exists}]\n      containers: [{name: main, image: "wasm://embedded/echo"',
        fails_at='assert pod["spec"]["nodeName"] != lost',
    ),
    Twin(
        write_project=write_wasm_project,
        test="test_pod_restarts_after_a_power_cut",
        mistake="worker-returns-under-another-name",
        old="rebooted = start_worker(name)",
        new='rebooted = start_worker("attic")',
        fails_at='kube32.wait_for(pod, "jsonpath=',
    ),
]


@pytest.mark.parametrize("twin", WASM_TWINS, ids=lambda twin: twin.mistake)
def test_wasm_example_fails_with_a_broken_workload(suite: Suite, pytester: pytest.Pytester, twin: Twin) -> None:
    twin.write_project(suite)
    break_program(suite.home, twin)

    result = run_with_real_workers(pytester, find_node_id(suite.home, twin.test))

    assert_fails_at_the_statement(result, twin)


def assert_fails_at_the_statement(result: pytest.RunResult, twin: Twin) -> None:
    result.assert_outcomes(failed=1)
    # The first frame of the traceback is the test's own.
    statement, *_ = re.findall(r"^> +(.*)", result.stdout.str(), re.M)
    assert statement.startswith(twin.fails_at)
