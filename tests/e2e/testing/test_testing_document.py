"""Run the examples in the pytest plugin's guides and reference, and check that they cover the API."""

import re
import shutil
from typing import Any

import pytest

from kube32_sim.testing import AsyncKube32, Kube32
from tests.support.documents import Page, blocks, find_block
from tests.support.plugin import Suite
from tests.support.servers import CLONE
from tests.support.shared_runs import SharedRun, run_together
from tests.support.shown_projects import (
    GUIDE,
    KUBELET_GUIDE,
    REFERENCE,
    write_further_guides_project,
    write_guide_project,
    write_kubelet_guide_project,
    write_readme_project,
)

pytestmark = pytest.mark.slow


EXAMPLES = CLONE / "examples/testing"
KUBERNETES_GUIDE = Page("docs/how-to/kubernetes.md").text
ROLE_CHECK = Page(EXAMPLES / "test_role.py").text


def test_guide_code_blocks_pass(suite: Suite) -> None:
    write_guide_project(suite)
    suite.run().assert_outcomes(passed=11, warnings=0)


def test_async_test_of_the_guide_passes_with_kubernetes_asyncio(suite: Suite) -> None:
    write_guide_project(suite, "from kubernetes.aio", "from kubernetes_asyncio")
    suite.run("-m", "asyncio").assert_outcomes(passed=1, warnings=0)


def test_commented_profile_of_the_guide_makes_room_for_a_large_pod(suite: Suite) -> None:
    write_guide_project(suite, '@pytest.mark.kube32(profile="kubernetes")\n', "")
    result = suite.run("-k", "worker")
    result.assert_outcomes(failed=1)
    result.stdout.fnmatch_lines(["*256Mi is more than any board has*"])

    settings = (suite.home / "pytest.ini").read_text(encoding="utf-8")
    suite.settings(settings.replace("# kube32_profile", "kube32_profile"))
    suite.run("-k", "worker").assert_outcomes(passed=1, warnings=0)


def test_guide_fails_a_program_that_deletes_the_pod(suite: Suite) -> None:
    write_guide_project(suite, "# Run your program here.", 'kube32.delete("pod/web")')
    result = suite.run("-k", "pod_is_left_alone")
    result.assert_outcomes(failed=1)
    result.stdout.fnmatch_lines(["> *kube32.assert_object(*"])


@pytest.mark.parametrize("clock", ["", "kube32_clock = shared"], ids=["default-clock", "shared-clock"])
def test_code_blocks_of_the_reference_and_the_further_guides_pass(suite: Suite, clock: str) -> None:
    test_count = write_further_guides_project(suite, clock)
    suite.run("-pno:asyncio").assert_outcomes(passed=test_count, warnings=0)


def test_role_check_finds_a_missing_verb(suite: Suite) -> None:
    suite.write(test_complete=ROLE_CHECK, test_incomplete=ROLE_CHECK.replace("verbs: [list]", "verbs: [get]"))
    result = suite.run()
    result.assert_outcomes(passed=1, failed=1, warnings=0)
    result.stdout.fnmatch_lines(["E *the Role does not allow list pods in default", "FAILED test_incomplete.py*"])


def build_role_check(call: str, resource: str, rule: str) -> str:
    """Return the example with another program, and with a Role that has this rule for this resource."""
    source = ROLE_CHECK.replace('client.CoreV1Api().list_namespaced_pod("default")', call)
    return source.replace("resources: [pods], verbs: [list]", f"resources: [{resource}], {rule}")


def bind_role_to_group(group: str) -> str:
    return ROLE_CHECK.replace("kind: ServiceAccount, name: robot, namespace: default", f"kind: Group, name: '{group}'")


CONFIG_MAP = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "a"}}
CREATE = f"client.CoreV1Api().create_namespaced_config_map('default', {CONFIG_MAP})"
APPLY = (
    f"client.CoreV1Api().patch_namespaced_config_map('a', 'default', {CONFIG_MAP}, field_manager='robot',"
    " _content_type='application/apply-patch+yaml')"
)
EXEC = """kube32.apply({
        "apiVersion": "v1", "kind": "Pod", "metadata": {"name": "web"},
        "spec": {"containers": [{"name": "web", "image": "busybox", "command": ["sleep", "3600"]}]},
    })
    kube32.wait_for("pod/web", "condition=Ready")
    from kubernetes.stream import stream
    stream(client.CoreV1Api().connect_get_namespaced_pod_exec, "web", "default", command=["true"], stdout=True)"""
NAMESPACE = {"metadata": {"name": "default"}}
REVIEW = {"spec": {"resourceAttributes": {"verb": "list", "resource": "pods"}}}
REVIEW_OF_BOB = {"spec": {"user": "bob", **REVIEW["spec"]}}


def as_namespace_admin(call: str) -> str:
    return build_role_check(call, "namespaces", "verbs: ['*']")


# The outcomes are those of kube-apiserver 1.34, except for exec. Since 1.35, an exec over a WebSocket needs `create`,
# by the feature gate AuthorizePodWebsocketUpgradeCreatePermission.
ALLOWED_PROGRAMS = {
    "create": build_role_check(CREATE, "configmaps", "verbs: [create]"),
    "apply": build_role_check(APPLY, "configmaps", "verbs: [patch, create], resourceNames: [a]"),
    "exec": build_role_check(EXEC, "pods/exec", "verbs: [get, create]"),
    "group_of_all_users": bind_role_to_group("system:authenticated"),
    "group_of_all_accounts": bind_role_to_group("system:serviceaccounts"),
    "group_of_own_namespace": bind_role_to_group("system:serviceaccounts:default"),
    "review_of_itself": as_namespace_admin(f"client.AuthorizationV1Api().create_self_subject_access_review({REVIEW})"),
    "read_own_namespace": as_namespace_admin("client.CoreV1Api().read_namespace('default')"),
    "patch_own_namespace": as_namespace_admin("client.CoreV1Api().patch_namespace('default', {})"),
}
# Each has a pattern for the request that the example must name.
REFUSED_PROGRAMS = {
    "create_has_no_name": (
        build_role_check(CREATE, "configmaps", "verbs: [create], resourceNames: [a]"),
        "*configmaps/a*",
    ),
    "apply_also_creates": (build_role_check(APPLY, "configmaps", "verbs: [patch]"), "*configmaps/a*"),
    "exec_also_creates": (build_role_check(EXEC, "pods/exec", "verbs: [get]"), "get pods/web/exec *`create`*"),
    "group_of_other_namespace": (bind_role_to_group("system:serviceaccounts:other"), "list pods in default"),
    "review_of_other_user": (
        as_namespace_admin(f"client.AuthorizationV1Api().create_subject_access_review({REVIEW_OF_BOB})"),
        "create subjectaccessreviews*",
    ),
    "read_other_namespace": (
        as_namespace_admin("client.CoreV1Api().read_namespace('kube-system')"),
        "get namespaces/kube-system*",
    ),
    "create_has_no_namespace": (
        as_namespace_admin(f"pytest.raises(client.ApiException, client.CoreV1Api().create_namespace, {NAMESPACE})"),
        "create namespaces/default*",
    ),
}


@pytest.fixture(scope="module")
def role_checks(tmp_path_factory: pytest.TempPathFactory) -> SharedRun:
    sources = ALLOWED_PROGRAMS | {name: source for name, (source, _) in REFUSED_PROGRAMS.items()}
    return run_together(tmp_path_factory, {f"test_{name}": source for name, source in sources.items()})


@pytest.mark.parametrize("name", ALLOWED_PROGRAMS)
def test_role_check_passes_what_kubernetes_allows(role_checks: SharedRun, name: str) -> None:
    role_checks[f"test_{name}::test_role_allows_each_request"].assert_outcome("passed")


@pytest.mark.parametrize("name", REFUSED_PROGRAMS)
def test_role_check_fails_what_kubernetes_refuses(role_checks: SharedRun, name: str) -> None:
    _, request = REFUSED_PROGRAMS[name]
    case = role_checks[f"test_{name}::test_role_allows_each_request"]
    case.assert_outcome("failed", f"E *the Role does not allow {request}")


def test_unittest_recipe_stops_in_set_up_without_pytest() -> None:
    [recipe] = (block for block in blocks(GUIDE, "python") if "unittest.TestCase" in block)
    names: dict[str, Any] = {}
    exec(recipe, names)
    with pytest.raises(AttributeError, match="no attribute 'kube32'"):
        names["NodeTest"]().setUp()


def test_readme_tests_pass(suite: Suite) -> None:
    write_readme_project(suite)
    suite.run("-pno:asyncio").assert_outcomes(passed=2, warnings=0)


def test_readme_passes_a_script_that_needs_15_seconds_to_start(suite: Suite) -> None:
    write_readme_project(suite, 'send("POST"', 'time.sleep(15); send("POST"')
    suite.run("-pno:asyncio", "test_kubelet.py").assert_outcomes(passed=1, warnings=0)


def test_readme_offers_a_profile_that_runs_large_pods(suite: Suite) -> None:
    [settings] = blocks(Page("README.md").text, "ini")
    suite.settings(settings.replace("# kube32_profile", "kube32_profile"))
    suite.write(
        test_large="""
        def test_large_pod_runs(kube32):
            spec = {"containers": [{"name": "web", "image": "nginx", "resources": {"requests": {"memory": "256Mi"}}}]}
            kube32.create({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "web"}, "spec": spec})
            kube32.wait_for("pod/web", "condition=Ready")
        """
    )
    suite.run("-pno:asyncio").assert_outcomes(passed=1, warnings=0)


@pytest.mark.parametrize("mistake", ['== "False"', '!= "False"'], ids=["finds-none", "finds-all"])
def test_readme_fails_a_program_that_misreads_the_ready_condition(suite: Suite, mistake: str) -> None:
    write_readme_project(suite, '!= "True"', mistake)
    result = suite.run("-pno:asyncio", "test_monitor.py")
    result.assert_outcomes(failed=1)
    result.stdout.fnmatch_lines(["> *assert find_offline_boards() == *"])


@pytest.mark.parametrize(
    ("old", "new"),
    [
        pytest.param("while True:", "for _ in range(100):", id="exits-early"),
        pytest.param("time.sleep(5)", "time.sleep(20)", id="renews-too-late"),
        pytest.param('send("PUT"', 'print("PUT"', id="never-renews"),
    ],
)
def test_readme_fails_a_script_that_lets_its_lease_expire(suite: Suite, old: str, new: str) -> None:
    write_readme_project(suite, old, new)
    result = suite.run("-pno:asyncio", "test_kubelet.py")
    result.assert_outcomes(failed=1)
    result.stdout.fnmatch_lines(["E *assert 'NodeNotReady' not in*"])


def test_kubelet_guide_passes_the_example(suite: Suite) -> None:
    write_kubelet_guide_project(suite)
    suite.run("-pno:asyncio").assert_outcomes(passed=2, warnings=0)


def test_kubelet_guide_passes_the_micropython_example(suite: Suite) -> None:
    write_kubelet_guide_project(suite)
    tests = (suite.home / "test_board.py").read_text(encoding="utf-8").replace(', "--interval", "1"', "")
    suite.write(test_board=tests.replace('"--server", ', "").replace('"--name", ', ""))
    shutil.copy(CLONE / "examples/micropython_kubelet.py", suite.home / "esp32_kubelet.py")
    suite.run("-pno:asyncio", "test_board.py").assert_outcomes(passed=2, warnings=0)


def test_kubelet_guide_fails_a_script_that_leaks_memory(suite: Suite) -> None:
    write_kubelet_guide_project(suite, "self.running = running", "self.running |= running")
    result = suite.run("-pno:asyncio", "-k", "half_hour")
    result.assert_outcomes(failed=1)
    result.stdout.fnmatch_lines(["*Insufficient memory*"])


def test_kubelet_guide_fails_a_script_that_forgets_its_pods_at_a_reboot(suite: Suite) -> None:
    write_kubelet_guide_project(suite, 'phase not in ("Succeeded", "Failed")', 'phase == "Pending"')
    result = suite.run("-pno:asyncio", "-k", "power_cut")
    result.assert_outcomes(failed=1)
    result.stdout.fnmatch_lines(["> *assert * == free*"])


@pytest.mark.parametrize(("old", "new"), [("timeout=3", "timeout=20"), ("HEARTBEAT = 5", "HEARTBEAT = 20")])
def test_kubelet_guide_fails_a_script_that_renews_too_late(suite: Suite, old: str, new: str) -> None:
    write_kubelet_guide_project(suite, old, new)
    result = suite.run("-pno:asyncio", "-k", "half_hour")
    result.assert_outcomes(failed=1)
    result.stdout.fnmatch_lines(["E *assert 'NodeNotReady' not in*"])
    [quote] = (block for block in blocks(KUBELET_GUIDE, "text") if block.startswith("Warning NodeNotReady"))
    assert quote.strip() in result.stdout.str()


def test_aiohttp_kubelet_passes_its_own_test(suite: Suite) -> None:
    suite.run("-pno:asyncio", str(CLONE / "examples/aiohttp_kubelet")).assert_outcomes(passed=1)


def test_example_passes_three_boards_that_start_a_second_apart(suite: Suite) -> None:
    """Each of these boards reports NotReady when it registers, and the first runs the pod before the last has."""
    shutil.copytree(CLONE / "examples/aiohttp_kubelet", suite.home, dirs_exist_ok=True)
    shutil.copy(CLONE / "examples/esp32_kubelet.py", suite.home)
    suite.write(
        three_boards="""
        import sys, threading, time
        from esp32_kubelet import Kubelet

        for name in ("desk", "hall", "shed"):
            board = Kubelet(sys.argv[1].removeprefix("http://"), name)
            threading.Thread(target=board.run, kwargs={"interval": 1}).start()
            time.sleep(1)
        """
    )
    suite.run("-pno:asyncio").assert_outcomes(passed=1, warnings=0)


def test_command_of_kind_guide_provides_a_cluster(suite: Suite) -> None:
    command = find_block(KUBERNETES_GUIDE, "sh", "--kube32-cluster")
    suite.write(
        test_nodes="from kubernetes import client, config\n"
        "api = client.CoreV1Api(config.new_client_from_config())\n"
        "def test_nodes(): assert api.read_node('linux-0')\n"
    )
    suite.run(*command.split()[1:]).assert_outcomes(passed=1)


def test_example_suites_pass(suite: Suite) -> None:
    suite.settings((EXAMPLES / "pytest.ini").read_text(encoding="utf-8"))
    result = suite.run("--asyncio-mode=strict", f"--rootdir={suite.home}", "-c", "pytest.ini", str(EXAMPLES))
    result.assert_outcomes(passed=17)
    result.stdout.no_fnmatch_line("*kube32_clock*")


def test_examples_skip_what_is_not_installed(suite: Suite) -> None:
    missing = ("kopf", "kr8s", "lightkube", "kubernetes_asyncio", "pytest_asyncio")
    suite.write(uninstall=f"import sys; sys.modules.update(dict.fromkeys({missing}))")
    result = suite.run("-p", "uninstall", "-p", "no:asyncio", "-k", "test_clients", str(EXAMPLES))
    result.assert_outcomes(passed=2, skipped=5)
    result.stdout.fnmatch_lines(["SKIPPED*pip install kopf*"])


def test_exception_in_exec_function_fails_the_test_at_teardown(suite: Suite) -> None:
    source = (EXAMPLES / "test_pod_launcher.py").read_text(encoding="utf-8")
    ignoring_the_failure = source.replace('ExecResult(stdout="3 rows\\n")', "1 / 0").replace(
        'output == "3', 'output != "3'
    )
    suite.write(test_launcher=ignoring_the_failure)
    result = suite.run("-k", "answers_exec")
    result.assert_outcomes(passed=1, errors=1)
    result.stdout.fnmatch_lines(["*ZeroDivisionError*", "*passed to on_exec*"])


@pytest.mark.parametrize("cluster_class", [Kube32, AsyncKube32])
def test_reference_documents_all_public_methods(cluster_class: type) -> None:
    internal = {"port", "options"}
    public = {name for name in dir(cluster_class) if not name.startswith("_")} - internal
    missing = {name for name in public if not re.search(rf"`{name}\b", REFERENCE)}
    assert missing == set()
