"""Test exec, attach, cp and container logs with kubectl and the Python clients."""

import json
from collections.abc import Iterator
from pathlib import Path

import kr8s.asyncio
import kubernetes
import kubernetes_asyncio
import pytest
from kubernetes.stream import stream
from kubernetes_asyncio.stream import WsApiClient

from tests.support import programs
from tests.support.http import Http
from tests.support.kubectl import Kubectl
from tests.support.objects import container, pod
from tests.support.servers import Server
from tests.support.waiting import WAIT_TIMEOUT, until

pytestmark = pytest.mark.filterwarnings("ignore:Kubernetes version .* is not supported. Supported versions for kr8s")
FAILING = ["sh", "-c", "echo $MODE; echo oops >&2; exit 3"]
PROMPTS = {"exec": "$ ", "debug": "# "}  # Only a stock image is known to run as root.
BINARY = bytes(range(256)) * 1200


@pytest.fixture(params=[34, pytest.param(32, marks=pytest.mark.slow)], ids="1.{}".format)
def kubectl(request: pytest.FixtureRequest, full_server: Server, namespace: str, tmp_path: Path) -> Kubectl:
    """Return each kubectl version that uses WebSockets."""
    return Kubectl(full_server.kubeconfig, tmp_path, namespace, programs.KUBECTL[request.param].path(), request.param)


@pytest.fixture
def server_pod(http: Http, namespace: str) -> None:
    """The running pod `p`, whose command is not run."""
    path = f"/api/v1/namespaces/{namespace}/pods"
    main = container(command=["/app/server"], env=[{"name": "MODE", "value": "test"}])
    http.post(path, pod("p", spec={"containers": [main], "terminationGracePeriodSeconds": 0}))
    until(lambda: http.get(f"{path}/p")["status"]["phase"] == "Running", "the pod runs")


@pytest.fixture
def core(full_server) -> Iterator[kubernetes.client.CoreV1Api]:
    with kubernetes.config.new_client_from_config(str(full_server.kubeconfig)) as api:
        yield kubernetes.client.CoreV1Api(api)


def test_kubectl_exec_returns_output_and_exit_code(kubectl, server_pod):
    result = kubectl.run("exec", "p", "--", *FAILING)
    assert (result.returncode, result.stdout) == (3, "test\n")
    assert result.stderr == "oops\ncommand terminated with exit code 3\n"


def test_kubectl_exec_passes_stdin(kubectl, server_pod):
    assert kubectl("exec", "-i", "p", "--", "tr", "a-z", "A-Z", stdin="hello\n") == "HELLO\n"
    assert kubectl("exec", "-i", "p", "--", "sh", stdin="a=1\nif true; then\necho $a\nfi\n") == "1\n"


@pytest.mark.parametrize(
    "command", [["exec", "p", "--", "sh"], ["debug", "p", "--image=busybox:1.36"]], ids=["exec", "debug"]
)
def test_kubectl_gives_a_usable_terminal(kubectl, server_pod, command):
    with kubectl.in_terminal(command[0], "-it", *command[1:]) as terminal:
        terminal.read_until(PROMPTS[command[0]])
        terminal.type("echo helloo\x7f; sleep 100\r")
        terminal.read_until("\nhello\r\n")
        terminal.type("\x03")
        terminal.read_until(PROMPTS[command[0]])
        terminal.type("true\r")
        terminal.read_until(PROMPTS[command[0]])
        terminal.type("\x04")
        assert terminal.process.wait(WAIT_TIMEOUT) == 0


def test_kubectl_exec_of_unknown_program_names_the_remedy(kubectl, server_pod):
    assert "ContainerBehavior" in kubectl.fails("exec", "p", "--", "psql")


def test_spdy_client_gets_a_clear_error(kubectl, server_pod):
    result = kubectl.run("exec", "p", "--", "true", KUBECTL_REMOTE_COMMAND_WEBSOCKETS="false")
    assert result.returncode == 1
    assert "only over WebSockets, not SPDY: use kubectl 1.31 or newer" in result.stderr


def test_kubectl_cp_copies_a_binary_file_both_ways(kubectl, server_pod):
    (kubectl.home / "in.bin").write_bytes(BINARY)
    kubectl("cp", "in.bin", "p:/tmp/data.bin")
    kubectl("cp", "p:/tmp/data.bin", "out.bin")
    assert (kubectl.home / "out.bin").read_bytes() == BINARY


def test_kubectl_cp_copies_a_directory_both_ways(kubectl, server_pod):
    (kubectl.home / "site/sub/empty").mkdir(parents=True)
    long_name = "n" * 120
    (kubectl.home / "site/sub" / long_name).write_text("deep\n")
    kubectl("cp", "site", "p:/tmp")
    assert kubectl("exec", "p", "--", "cat", f"/tmp/site/sub/{long_name}") == "deep\n"
    kubectl("cp", "p:/tmp/site", "copy")
    assert (kubectl.home / "copy/sub" / long_name).read_text() == "deep\n"
    assert (kubectl.home / "copy/sub/empty").is_dir()


@pytest.mark.sample(1)
@pytest.mark.parametrize(
    ("script", "stdin"), [("echo hi; exit 3", ""), ("read word; echo $word; exit 3", "hi\n"), ("cat; exit 3", "hi\n")]
)
def test_kubectl_run_returns_output_and_exit_code(kubectl, script, stdin):
    options = ("--rm", "-i", "--quiet", "--restart=Never", "--image=busybox")
    result = kubectl.run("run", "p", *options, "--", "sh", "-c", script, stdin=stdin)
    assert (result.returncode, result.stdout) == (3, "hi\n"), result.stderr
    assert kubectl("get", "pods", "-o", "name") == ""


@pytest.mark.sample(1)
@pytest.mark.parametrize("command", [("attach", "p"), ("logs", "-f", "p")])
def test_kubectl_streams_output_until_the_container_exits(kubectl, command):
    script = "until [ -f /tmp/stop ]; do echo waiting; sleep 0.1; done; echo stopped"
    kubectl("run", "p", "--restart=Never", "--image=busybox", "--", "sh", "-c", f"rm -f /tmp/stop; {script}")
    kubectl("wait", "--for=condition=Ready", "pod/p")
    with kubectl.streaming(*command) as lines:
        lines.wait_for(lambda line: line == "waiting", "the first line")
        kubectl("exec", "p", "--", "touch", "/tmp/stop")
        lines.wait_for(lambda line: line == "stopped", "the last line")
        lines.join()


def test_kubectl_logs_shows_the_previous_attempt(kubectl):
    kubectl("run", "p", "--image=busybox", "--", "sh", "-c", "echo crashed; exit 1")
    kubectl("wait", "--for=jsonpath={.status.containerStatuses[0].lastState.terminated.exitCode}=1", "pod/p")
    assert kubectl("logs", "-p", "p") == "crashed\n"


def test_official_client_reads_output_and_exit_code(core, namespace, server_pod):
    options = {"command": FAILING, "stdout": True, "stderr": True, "_preload_content": False}
    session = stream(core.connect_get_namespaced_pod_exec, "p", namespace, **options)
    session.run_forever(timeout=WAIT_TIMEOUT)
    assert (session.read_stdout(), session.read_stderr(), session.returncode) == ("test\n", "oops\n", 3)
    session.sock.shutdown()  # `close` leaks the socket once the server has closed the session.


def test_official_client_converses_with_a_shell(core, namespace, server_pod):
    options = {"command": ["/bin/sh"], "stdin": True, "stdout": True, "_preload_content": False}
    session = stream(core.connect_post_namespaced_pod_exec, "p", namespace, **options)
    session.write_stdin("name=world\n")
    session.write_stdin("echo hello $name\n")
    assert session.readline_stdout(timeout=WAIT_TIMEOUT) == "hello world"
    session.write_stdin("exit 4\n")
    session.run_forever(timeout=WAIT_TIMEOUT)
    assert session.returncode == 4
    session.sock.shutdown()


async def test_kubernetes_asyncio_reads_output_and_exit_code(full_server, namespace, server_pod):
    configuration = kubernetes_asyncio.client.Configuration()
    await kubernetes_asyncio.config.load_kube_config(str(full_server.kubeconfig), client_configuration=configuration)
    async with WsApiClient(configuration) as api:
        execute = kubernetes_asyncio.client.CoreV1Api(api).connect_get_namespaced_pod_exec
        assert await execute("p", namespace, command=FAILING, stdout=True) == "test\n"
        async with await execute("p", namespace, command=FAILING, stdout=True, _preload_content=False) as socket:
            messages = [message.data async for message in socket]
    assert WsApiClient.parse_error_data(messages[-1][1:]) == 3
    assert json.loads(messages[-1][1:])["reason"] == "NonZeroExitCode"


async def test_kr8s_reads_output_and_exit_code(full_server, namespace, server_pod):
    api = await kr8s.asyncio.api(kubeconfig=str(full_server.kubeconfig), namespace=namespace)
    try:
        target = await kr8s.asyncio.objects.Pod.get("p", api=api)
        result = await target.exec(FAILING, check=False)
    finally:
        await api._session.aclose()  # kr8s has no public close method
    assert (result.stdout, result.stderr, result.returncode) == (b"test\n", b"oops\n", 3)
