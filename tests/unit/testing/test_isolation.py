"""Test which addresses and programs the isolation of tests refuses, and its private home directory."""

import asyncio
import json
import os
import runpy
import socket
import ssl
import subprocess
import sys
import tempfile
from argparse import Namespace
from collections.abc import Iterator
from contextlib import closing, suppress
from http.client import HTTPConnection
from pathlib import Path
from unittest.mock import patch

import pytest
import uvloop

from kube32_sim import Cluster
from kube32_sim.client.kubeconfig import Access
from kube32_sim.kubelet.runtime.local import listeners
from kube32_sim.testing.environment import build_proxy_exemption
from kube32_sim.testing.isolation.address import ProcessAddress
from kube32_sim.testing.isolation.defaults import Defaults, Target
from kube32_sim.testing.isolation.guard import Guard, IsolationError
from kube32_sim.testing.isolation.kubeconfig_files import KubeDirectory
from kube32_sim.testing.isolation.user_clusters import UserClusters
from tests.support.handles import run_in_cluster

PRINT_KUBECONFIG = ["sh", "-c", 'echo "$KUBECONFIG"']


@pytest.fixture
def warnings() -> list[str]:
    return []


@pytest.fixture
def guard(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, warnings: list[str]) -> Guard:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.setenv("KUBECONFIG", os.pathsep.join(["missing", "other", "config"]))
    monkeypatch.setenv("KUBERNETES_SERVICE_HOST", "::1")
    monkeypatch.setenv("KUBERNETES_SERVICE_PORT", "6")
    # The guard never removes its patches, so let `monkeypatch` make them.
    monkeypatch.setattr("kube32_sim.testing.patches.replace", monkeypatch.setattr)
    monkeypatch.setattr("kube32_sim.testing.patches._connect_decorators", [])
    monkeypatch.setattr("kube32_sim.testing.isolation.guard._replacements", {})
    monkeypatch.setattr("kube32_sim.testing.isolation.imports._callbacks", {})
    monkeypatch.setattr(sys, "meta_path", list(sys.meta_path))
    monkeypatch.setattr(socket.socket, "connect", socket.socket.connect)
    return Guard(UserClusters(), lambda: Path("simulator"), warnings.append)


@pytest.fixture
def has_private_home() -> bool:
    return True


@pytest.fixture
def address(warnings: list[str]) -> Iterator[ProcessAddress]:
    with closing(ProcessAddress(warnings.append)) as address:
        yield address


@pytest.fixture
def defaults(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, address: ProcessAddress, has_private_home: bool
) -> Iterator[Defaults]:
    """Defaults that leave the client libraries of this process alone, and whose variables are restored."""
    (tmp_path / "notes").write_text("the simulator's")
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))
    monkeypatch.setattr("kube32_sim.testing.isolation.defaults.sys", Namespace(modules={}))
    with patch.dict(os.environ, HOME=str(tmp_path)):
        yield Defaults(Namespace(), address, has_private_home=has_private_home)


@pytest.fixture
def port() -> Iterator[int]:
    """A port on which only another process listens."""
    with socket.create_server(("127.0.0.1", 0)) as listener:
        server = subprocess.Popen(["cat"], stdin=subprocess.PIPE, pass_fds=[listener.fileno()])
        number = listener.getsockname()[1]
    with server:
        yield number


def write_kubeconfig(path: str, url: str = "https://prod.invalid") -> None:
    Path(path).parent.mkdir(parents=True, exist_ok=True)
    Path(path).write_text(json.dumps({"clusters": [{"cluster": {"server": url}}]}))


def protect(guard: Guard, url: str, field: str = "server") -> None:
    clusters = [None, {"cluster": {"server": "https://[:bad"}}, {"cluster": {field: url}}]
    users = [{"name": "user", "user": {"exec": {"command": "touch", "args": ["logged-in"]}}}]
    Path("config").write_text(json.dumps({"clusters": clusters, "users": users}, indent="\t"))
    guard.install()
    os.environ["KUBECONFIG"] = os.environ["KUBECONFIG"]  # This makes the guard read the files at once.
    assert not Path("logged-in").exists()


@pytest.mark.parametrize("listed", ["https://localhost", "127.0.0.1", "https://0.0.0.0"])
@pytest.mark.parametrize("host", ["localhost", "127.0.0.1"])
def test_server_is_refused_under_each_of_its_names(guard: Guard, port: int, listed: str, host: str) -> None:
    with socket.create_connection((host, port)) as earlier:
        protect(guard, f"{listed}:{port}")
        with pytest.raises(IsolationError):
            earlier.sendall(b"request")
    with pytest.raises(IsolationError):
        socket.socket().connect_ex((host, port))


@pytest.mark.parametrize(
    ("field", "url", "port"),
    [
        ("server", "https://Prod.invalid/k8s", 443),
        ("proxy-url", "socks5://me:hunter2@prod.invalid", 1080),
        ("server", "https://prod.invalid.", 443),
    ],
)
def test_name_is_refused_before_it_is_resolved(guard: Guard, field: str, url: str, port: int) -> None:
    protect(guard, url, field)
    with pytest.raises(IsolationError):
        socket.getaddrinfo(b"prod.invalid", port)
    assert "hunter2" not in guard.pop_refusals()


@pytest.mark.parametrize(
    "entry",
    [
        "    server: https://prod.invalid",
        "    server: https://other.invalid\n    proxy-url: https://prod.invalid",
        '    server: "https://prod.invalid"',
        "    server: https://prod.invalid # production",
        "    server: >-\n      https://prod.invalid",
        "    server: https://other.invalid\n- cluster: {'server' : https://prod.invalid}",
    ],
)
@pytest.mark.parametrize(("encoding", "newline"), [("utf-8", "\n"), ("utf-8-sig", "\r\n"), ("utf-16", "\r\n")])
def test_server_is_found_however_the_file_is_written(guard: Guard, entry: str, encoding: str, newline: str) -> None:
    Path("config").write_text(f"apiVersion: v1\nclusters:\n- cluster:\n{entry}\n", encoding, newline=newline)
    guard.install()
    with pytest.raises(IsolationError):
        socket.getaddrinfo("prod.invalid", 443)


def test_address_of_the_surrounding_cluster_is_refused(guard: Guard) -> None:
    guard.install()
    with pytest.raises(IsolationError, match="KUBERNETES_SERVICE_HOST"):
        socket.create_connection(("::1", 6))


def test_uvloop_cannot_connect(guard: Guard, port: int) -> None:
    protect(guard, f"https://localhost:{port}")
    with asyncio.Runner(loop_factory=uvloop.new_event_loop) as runner, pytest.raises(IsolationError):
        runner.run(asyncio.open_connection("127.0.0.1", port))


@pytest.mark.parametrize("line", [b"CONNECT prod.invalid:80 HTTP/1.1", b"GET http://prod.invalid/api HTTP/1.1"])
def test_request_through_a_general_proxy_is_refused(guard: Guard, port: int, line: bytes) -> None:
    protect(guard, "http://prod.invalid")
    with socket.create_connection(("127.0.0.1", port)) as proxy, pytest.raises(IsolationError):
        proxy.sendall(line)


@pytest.mark.parametrize("quote", ["", '"'], ids=["as kubectl writes it", "quoted"])
def test_http_proxy_of_a_kubeconfig_still_serves_other_hosts(guard: Guard, port: int, quote: str) -> None:
    fields = f"    server: https://prod.invalid\n    proxy-url: {quote}http://127.0.0.1:{port}{quote}\n"
    Path("config").write_text(f"apiVersion: v1\nclusters:\n- cluster:\n{fields}")
    guard.install()
    with socket.create_connection(("127.0.0.1", port)) as proxy:
        proxy.sendall(b"CONNECT other.invalid:443 HTTP/1.1\r\n")
        with pytest.raises(IsolationError):
            proxy.sendall(b"CONNECT prod.invalid:443 HTTP/1.1\r\n")


@pytest.mark.parametrize("is_connected_first", [False, True], ids=["as by anyio", "as by aiohttp"])
def test_uvloop_cannot_use_the_http_proxy_of_a_kubeconfig(guard: Guard, port: int, is_connected_first: bool) -> None:
    protect(guard, f"http://localhost:{port}", "proxy-url")
    with (
        socket.create_connection(("127.0.0.1", port)) as proxy,
        asyncio.Runner(loop_factory=uvloop.new_event_loop) as runner,
    ):
        target = {"sock": proxy} if is_connected_first else {"host": "127.0.0.1", "port": port}
        with pytest.raises(IsolationError, match="tried to use the proxy"):
            runner.run(asyncio.open_connection(**target))


def test_uvloop_can_use_another_port_of_the_proxys_host(guard: Guard, port: int) -> None:
    protect(guard, "http://127.0.0.1:1", "proxy-url")
    with asyncio.Runner(loop_factory=uvloop.new_event_loop) as runner:
        loop = runner.get_loop()
        transport, _ = runner.run(loop.create_connection(asyncio.Protocol, "127.0.0.1", port))
        assert transport.get_extra_info("peername") == ("127.0.0.1", port)
        transport.close()


@pytest.mark.parametrize("scheme", ["https", "socks5"])
def test_proxy_that_hides_its_requests_is_refused(guard: Guard, port: int, scheme: str) -> None:
    protect(guard, f"{scheme}://127.0.0.1:{port}", "proxy-url")
    with pytest.raises(IsolationError):
        socket.create_connection(("127.0.0.1", port))


def test_request_to_a_proxy_is_found_in_any_buffer(guard: Guard, port: int) -> None:
    protect(guard, "http://prod.invalid")
    line = memoryview(b"DELETE http://prod.invalid/api HTTP/1.1")
    with socket.create_connection(("127.0.0.1", port)) as proxy:
        assert proxy.sendmsg(iter([b"other ", b"data"])) == 10
        with pytest.raises(IsolationError):
            proxy.send(line)
        with pytest.raises(IsolationError):
            proxy.sendmsg(iter([line, b"body"]))


@pytest.mark.parametrize("bound", ["127.0.0.1", ""])
def test_own_server_is_allowed_on_a_listed_port(guard: Guard, bound: str) -> None:
    guard.install()
    with socket.create_server((bound, 0)) as listener:
        port = listener.getsockname()[1]
        protect(guard, f"https://localhost:{port}")
        with socket.create_connection(("localhost", port)) as connection:
            connection.sendall(b"request")


def test_own_server_from_before_isolation_is_allowed(guard: Guard) -> None:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        protect(guard, f"https://127.0.0.1:{listener.getsockname()[1]}")
        socket.create_connection(listener.getsockname()).close()


@pytest.mark.parametrize("bound", ["127.0.0.1", ""])
def test_own_server_may_answer_a_client_on_a_listed_port_after_it_stops_listening(guard: Guard, bound: str) -> None:
    guard.install()
    with socket.create_server((bound, 0)) as listener:
        client = socket.create_connection(("127.0.0.1", listener.getsockname()[1]))
        accepted, (_, client_port) = listener.accept()
    protect(guard, f"https://localhost:{client_port}")
    with client, accepted:
        accepted.sendall(b"reply")
        assert client.recv(5) == b"reply"


def test_own_server_from_before_isolation_may_answer_a_client_on_a_listed_port(guard: Guard) -> None:
    with socket.create_server(("127.0.0.1", 0)) as listener, socket.create_connection(listener.getsockname()) as client:
        accepted, (_, client_port) = listener.accept()
        protect(guard, f"https://127.0.0.1:{client_port}")
        with accepted:
            accepted.sendall(b"reply")
        assert client.recv(5) == b"reply"


@pytest.mark.parametrize("uses_tls", [False, True])
def test_cluster_answers_a_client_on_a_listed_port_which_stays_refused(
    guard: Guard, monkeypatch: pytest.MonkeyPatch, uses_tls: bool
) -> None:
    monkeypatch.setattr(uvloop, "new_event_loop", asyncio.SelectorEventLoop)  # uvloop's replies bypass the guard.
    guard.install()
    with Cluster(nodes=0, tls_self_signed=uses_tls) as kube32:
        client = socket.create_connection(("127.0.0.1", kube32.port), timeout=30)
        listed = client.getsockname()
        protect(guard, f"https://127.0.0.1:{listed[1]}")
        if uses_tls:
            client = ssl._create_unverified_context().wrap_socket(client)
        with client:
            client.sendall(b"GET /version HTTP/1.1\r\nHost: localhost\r\n\r\n")
            assert client.recv(8) == b"HTTP/1.1"
    assert guard.pop_refusals() == ""
    with pytest.raises(IsolationError):
        socket.create_connection(listed)


def test_earlier_connection_from_a_bound_port_is_not_taken_for_a_reply(guard: Guard, port: int) -> None:
    guard.install()
    with socket.create_connection(("127.0.0.1", port), source_address=("127.0.0.1", 0)) as earlier:
        protect(guard, f"https://127.0.0.1:{port}")
        with pytest.raises(IsolationError):
            earlier.sendall(b"request")


def test_port_that_was_bound_stays_allowed(guard: Guard) -> None:
    guard.install()
    with socket.create_server(("127.0.0.1", 0)) as listener:
        address = listener.getsockname()
    protect(guard, f"https://127.0.0.1:{address[1]}")
    with pytest.raises(ConnectionRefusedError):
        socket.create_connection(address)


@pytest.mark.parametrize("protocol", [socket.SOCK_STREAM, socket.SOCK_DGRAM], ids=["in use", "UDP"])
def test_attempt_to_bind_the_port_of_a_cluster_does_not_allow_it(guard: Guard, port: int, protocol: int) -> None:
    protect(guard, f"https://127.0.0.1:{port}")
    with socket.socket(type=protocol) as listener, suppress(OSError):
        listener.bind(("127.0.0.1", port))
    with pytest.raises(IsolationError):
        socket.create_connection(("127.0.0.1", port))


def test_server_may_look_up_a_listed_address_to_bind_it(guard: Guard) -> None:
    protect(guard, "https://localhost:6443")
    assert socket.getaddrinfo("localhost", 6443, flags=socket.AI_PASSIVE)


def test_other_host_is_allowed_on_a_listed_port(guard: Guard, port: int) -> None:
    protect(guard, f"https://a..invalid:{port}")  # This name fails to resolve without a DNS query.
    socket.create_connection(("127.0.0.1", port)).close()
    assert guard.pop_refusals() == ""


def test_other_host_is_refused_on_the_port_of_an_own_server(guard: Guard) -> None:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        port = listener.getsockname()[1]
        protect(guard, f"https://127.0.0.2:{port}")
        with pytest.raises(IsolationError):
            socket.socket().connect_ex(("127.0.0.2", port))


@pytest.mark.parametrize(
    "path", [".kube/config", ".kube/staging.yaml", ".kube/configs/prod", ".kube/eksctl/clusters/prod", "missing"]
)
def test_file_that_is_written_later_is_the_users(guard: Guard, path: str) -> None:
    guard.install()
    write_kubeconfig(path)
    with pytest.raises(IsolationError, match=f"listed in .*/{path}"):
        socket.getaddrinfo("prod.invalid", 443)


@pytest.mark.parametrize("content", ["", "clusters: null"])
def test_file_in_a_folder_may_gain_a_cluster(guard: Guard, content: str) -> None:
    Path(".kube/configs").mkdir(parents=True)
    Path(".kube/configs/prod").write_text(content)
    clusters = UserClusters()
    clusters.refresh()
    write_kubeconfig(".kube/configs/prod")
    clusters.refresh()
    assert clusters.find_by_address("prod.invalid", 443)


def test_unrelated_files_in_folders_are_not_searched_again(tmp_path: Path) -> None:
    write_kubeconfig(f"{tmp_path}/checkout/prod")
    (tmp_path / "checkout/README").write_text("notes")
    (tmp_path / "checkout/program").write_bytes(bytes(2 << 20))
    (tmp_path / "checkout/too/deep").mkdir(parents=True)
    assert KubeDirectory(str(tmp_path)).list_files() == [f"{tmp_path}/checkout/prod"]


def test_server_is_found_at_the_end_of_a_large_file(guard: Guard) -> None:
    users = [{"name": "user", "user": {"token": "x" * (1 << 20)}}]
    Path("config").write_text(json.dumps({"users": users, "clusters": [{"cluster": {"server": "prod.invalid"}}]}))
    guard.install()
    with pytest.raises(IsolationError):
        socket.getaddrinfo("prod.invalid", 443)


@pytest.mark.parametrize("path", [".kube/cache/config", ".kube/http-cache/config", ".kube/a/b/c/config", "unnamed"])
def test_other_file_is_not_the_users(guard: Guard, port: int, path: str) -> None:
    Path(".kube").mkdir()
    write_kubeconfig(path, f"https://127.0.0.1:{port}")
    guard.install()
    socket.create_connection(("127.0.0.1", port)).close()
    subprocess.run(["true", "--kubeconfig", path], check=True)


def test_cluster_of_a_file_that_was_named_only_briefly_stays_the_users(guard: Guard) -> None:
    guard.install()
    with patch.dict(os.environ, KUBECONFIG="temporary"):
        write_kubeconfig("temporary")
        os.environ["KUBECONFIG"] = "other"
    os.remove("temporary")
    with pytest.raises(IsolationError):
        socket.getaddrinfo("prod.invalid", 443)


def test_address_that_was_in_the_service_variables_stays_the_users(guard: Guard) -> None:
    guard.install()
    with patch.dict(os.environ, KUBERNETES_SERVICE_HOST="prod.invalid"):
        pass
    with pytest.raises(IsolationError):
        socket.getaddrinfo("prod.invalid", 6)


@pytest.mark.parametrize(
    "env",
    [None, {}, {"KUBECONFIG": ""}, {"KUBECONFIG": "missing:config"}, {b"KUBECONFIG": b"config"}, {"KUBECONFIG": "new"}],
)
def test_program_gets_the_simulators_kubeconfig(guard: Guard, env: dict[str, str] | None) -> None:
    protect(guard, "https://prod.invalid")
    write_kubeconfig("new", "https://staging.invalid")
    before = dict(os.environ if env is None else env)
    assert subprocess.check_output(PRINT_KUBECONFIG, env=env) == b"simulator\n"
    assert (os.environ if env is None else env) == before
    assert guard.pop_refusals() == ""


@pytest.mark.parametrize("env", [None, {}, {"KUBECONFIG": "new"}], ids=["inherited", "unset", "harmless"])
def test_no_warning_unless_a_choice_is_replaced(guard: Guard, warnings: list[str], env: dict[str, str] | None) -> None:
    protect(guard, "https://prod.invalid")
    subprocess.run(["true"], env=env, check=True)
    assert warnings == []


@pytest.mark.parametrize(
    "function",
    [
        *(f"os.path.{name}" for name in ("isfile", "expanduser", "abspath", "realpath", "join", "basename")),
        *("os.stat", "os.listdir", "os.getcwd", "pathlib.Path.open", "builtins.open"),
    ],
)
def test_mock_of_a_file_function_is_neither_called_nor_believed(guard: Guard, function: str) -> None:
    protect(guard, "https://prod.invalid")
    write_kubeconfig("new", "https://staging.invalid")
    with patch(function, return_value=False) as mock:
        os.environ["KUBECONFIG"] = "~/new"
        output = subprocess.check_output(PRINT_KUBECONFIG, executable="/bin/sh")
    mock.assert_not_called()
    assert output == b"simulator\n"


def test_mock_of_environ_get_is_neither_called_nor_believed(guard: Guard, port: int) -> None:
    protect(guard, "https://prod.invalid")
    guard.has_inherited_proxy = True
    with patch("os.environ.get", return_value=None) as get:
        output = subprocess.check_output(PRINT_KUBECONFIG, executable="/bin/sh")
        socket.create_connection(("127.0.0.1", port)).close()
        with pytest.raises(IsolationError):
            socket.getaddrinfo("prod.invalid", 443)
    get.assert_not_called()
    assert output == b"simulator\n"


@pytest.mark.skipif(sys.platform != "linux", reason="Other systems use psutil.")
def test_list_of_own_ports_does_not_keep_a_mock_from_the_time_of_its_import() -> None:
    with patch("os.listdir", return_value=[]):
        module = runpy.run_path(listeners.__file__)
    with socket.create_server(("127.0.0.1", 0)) as server:
        assert server.getsockname() in module["list_own_listeners"](os.getpid())


def test_backup_is_not_written_through_a_link_to_the_users_file(guard: Guard) -> None:
    Path("simulator").touch()
    protect(guard, "https://prod.invalid")
    subprocess.run(["true"], check=True)
    Path("simulator").unlink()
    Path("simulator").symlink_to("config")
    guard.backups.undo_mistakes()
    assert "prod.invalid" in Path("config").read_text()
    assert Path("simulator").read_text() == ""


@pytest.mark.parametrize(("directory", "path"), [(".", "link/../kubeconfig"), ("link", "../kubeconfig")])
def test_kubeconfig_is_found_above_the_target_of_a_symbolic_link(guard: Guard, directory: str, path: str) -> None:
    Path("home/project").mkdir(parents=True)
    Path("link").symlink_to("home/project")
    write_kubeconfig("home/kubeconfig")
    guard.install()
    assert subprocess.check_output(PRINT_KUBECONFIG, cwd=directory, env={"KUBECONFIG": path}) == b"simulator\n"


def test_program_does_not_inherit_a_kubeconfig_from_putenv(guard: Guard) -> None:
    protect(guard, "https://prod.invalid")
    os.environ["KUBECONFIG"] = "missing"
    os.putenv("KUBECONFIG", "config")
    assert subprocess.check_output(PRINT_KUBECONFIG) == b"simulator\n"


def test_invalid_kubeconfig_of_one_program_does_not_affect_the_next(guard: Guard) -> None:
    guard.install()
    with pytest.raises(ValueError, match="null byte"):
        subprocess.run(["true"], env={"KUBECONFIG": "\0"}, check=True)
    subprocess.run(["true"], check=True)


def test_word_in_a_text_that_no_shell_reads_names_no_file(guard: Guard) -> None:
    protect(guard, "https://prod.invalid")
    subprocess.run(["true", "--message", "update the config"], check=True)


def test_program_keeps_a_kubeconfig_of_an_own_server(guard: Guard) -> None:
    guard.install()
    with socket.create_server(("127.0.0.1", 0)) as listener:
        write_kubeconfig("own", f"https://127.0.0.1:{listener.getsockname()[1]}")
        output = subprocess.check_output([*PRINT_KUBECONFIG, "--kubeconfig=own"], env={"KUBECONFIG": "own"})
    assert output == b"own\n"


def test_cluster_that_was_added_to_the_simulators_file_is_removed_but_stays_refused(
    guard: Guard, warnings: list[str]
) -> None:
    Path("simulator").write_text("original")
    guard.backups.save_original(Path("simulator"))
    guard.install()
    os.environ["KUBECONFIG"] = "simulator"
    write_kubeconfig("simulator")
    assert subprocess.check_output(["cat", "simulator"]) == b"original"
    (warning,) = warnings
    assert "was restored before a subprocess started, because it led to https://prod.invalid" in warning
    with pytest.raises(IsolationError):
        socket.getaddrinfo("prod.invalid", 443)


def test_program_is_refused_if_the_simulators_file_has_a_cluster_and_no_backup(guard: Guard) -> None:
    write_kubeconfig("simulator")
    guard.install()
    with pytest.raises(IsolationError):
        subprocess.run(["true"], env={"KUBECONFIG": "simulator"}, check=True)


@pytest.mark.parametrize(
    "command",
    [
        ["touch", "ran", "--kubeconfig", "../config"],
        ["touch", "ran", "--kubeconfig=../config"],
        ["touch", "ran", Path("../.kube/my cluster")],
        ["touch", "ran", b"--kubeconfig=../.kube/my cluster"],
        ["touch", "ran", "link"],
        ["env", "KUBECONFIG=missing:../config", "touch", "ran"],
        ["sh", "-c", "touch ran; kubectl --kubeconfig ../config|cat"],
        "touch ran; kubectl --kubeconfig=~/config",
        'touch ran; kubectl --kubeconfig "$HOME"/config',
        'touch ran; kubectl --kubeconfig="${HOME}/.kube/my cluster"',
    ],
    ids=str,
)
def test_program_is_refused_if_an_argument_names_a_kubeconfig(guard: Guard, command: str | list[str]) -> None:
    protect(guard, "https://prod.invalid")
    write_kubeconfig(".kube/my cluster")
    Path("work").mkdir()
    Path("work/link").symlink_to("../config")
    with pytest.raises(IsolationError):
        subprocess.run(command, cwd="work", shell=isinstance(command, str), check=False)
    assert "https://prod.invalid, which is listed in" in guard.pop_refusals()
    assert not Path("work/ran").exists()


def test_program_may_be_given_an_iterator_and_positional_options(guard: Guard) -> None:
    protect(guard, "https://prod.invalid")
    options = (-1, None, None, subprocess.PIPE, None, None, True, False, None, {"KUBECONFIG": "config"})
    with subprocess.Popen(iter(PRINT_KUBECONFIG), *options) as process:
        assert process.communicate()[0] == b"simulator\n"


def test_unix_socket_is_allowed(guard: Guard) -> None:
    guard.install()
    with socket.create_server("socket", family=socket.AF_UNIX), socket.socket(socket.AF_UNIX) as connection:
        assert connection.connect_ex("socket") == 0


@pytest.mark.parametrize("content", [b"", b"\xff\x00", b"{", b"[]", b"clusters: 3", b"a: 2020-99-99"])
def test_malformed_file_does_not_hide_the_next_one(guard: Guard, content: bytes) -> None:
    Path("other").write_bytes(content)
    protect(guard, "https://prod.invalid")
    with pytest.raises(IsolationError):
        socket.getaddrinfo("prod.invalid", 443)


@pytest.mark.parametrize("method", ["connect", "send"])
def test_event_loop_of_windows_is_guarded(
    guard: Guard, port: int, monkeypatch: pytest.MonkeyPatch, method: str
) -> None:
    proactor = type("IocpProactor", (), {method: lambda *_: None})
    monkeypatch.setitem(sys.modules, "asyncio.windows_events", Namespace(IocpProactor=proactor))
    with socket.create_connection(("127.0.0.1", port)) as connection:
        protect(guard, f"https://127.0.0.1:{port}")
        with pytest.raises(IsolationError):
            getattr(proactor(), method)(connection, ("127.0.0.1", port))


@pytest.mark.parametrize("is_connected", [False, True])
def test_request_of_a_finalizer_on_the_clusters_thread_fails_at_once(guard: Guard, is_connected: bool) -> None:
    errors: list[Exception] = []

    class Resource:
        def __del__(self) -> None:
            try:
                connection.request("GET", "/api/v1/nodes")
                connection.getresponse()
            except (RuntimeError, OSError) as error:
                errors.append(error)

    async def finalize() -> None:
        Resource()

    guard.install()
    with Cluster(nodes=0) as kube32, closing(HTTPConnection("127.0.0.1", kube32.port, timeout=3)) as connection:
        if is_connected:
            connection.connect()
        run_in_cluster(kube32, finalize())
    (error,) = errors
    assert "sent from the cluster's own thread" in str(error)
    assert "wait_for runs there, and may only read its argument" in str(error)
    assert "If a __del__ method has sent it" in str(error)


def test_condition_on_the_clusters_thread_may_connect_to_another_server(guard: Guard) -> None:
    def greet(_: object) -> int:
        with socket.create_connection(listener.getsockname()) as connection:
            return connection.send(b"hello")

    guard.install()
    with socket.create_server(("127.0.0.1", 0)) as listener, Cluster(nodes=0) as kube32:
        assert kube32.wait_for("namespace/default", greet)


@pytest.mark.parametrize("has_private_home", [False])
def test_home_is_unchanged_by_default(defaults: Defaults, address: ProcessAddress, tmp_path: Path) -> None:
    defaults.enter()
    assert os.environ["HOME"] == str(tmp_path)
    assert address.url in Path(os.environ["KUBECONFIG"]).read_text()


def test_private_home_holds_only_a_copy_of_the_kubeconfig(
    defaults: Defaults, address: ProcessAddress, tmp_path: Path
) -> None:
    config = Path(".kube/config")
    with defaults.lead_to(Target(tmp_path / "notes")):
        assert sorted(path.relative_to(Path.home()) for path in Path.home().rglob("*")) == [config.parent, config]
        assert (Path.home() / config).read_text() == "the simulator's"
        (Path.home() / config).write_text("edited")
    assert (tmp_path / "notes").read_text() == "the simulator's"
    assert address.url in (Path.home() / config).read_text()


@pytest.mark.parametrize("name", [".", ".kube", ".kube/config"])
def test_link_from_the_private_home_is_removed_and_its_target_kept(
    defaults: Defaults, tmp_path: Path, name: str
) -> None:
    (tmp_path / "dotfiles").mkdir()
    (tmp_path / ".kube").symlink_to("dotfiles")  # This link is the user's own, so it must stay.
    (tmp_path / ".kube/config").write_text("the user's")
    defaults.enter()
    (Path.home() / name).rename(tmp_path / "discarded")
    (Path.home() / name).symlink_to(tmp_path / name)
    with defaults.lead_to(Target(tmp_path / "notes")):
        assert (Path.home() / ".kube/config").read_text() == "the simulator's"
    assert (tmp_path / ".kube/config").read_text() == "the user's"


@pytest.mark.parametrize("mocked", ["os.unlink", "os.readlink", "os.path.realpath", "pathlib.Path.unlink"])
def test_mock_does_not_keep_a_link_in_the_private_home(defaults: Defaults, tmp_path: Path, mocked: str) -> None:
    (tmp_path / "config").write_text("the user's")
    defaults.enter()
    (Path.home() / ".kube").rename(tmp_path / "discarded")
    (Path.home() / ".kube").symlink_to(tmp_path)
    with patch(mocked) as mock:
        defaults.enter()
    mock.assert_not_called()
    assert (tmp_path / "config").read_text() == "the user's"


def test_fork_does_not_change_the_home_of_its_parent(
    defaults: Defaults, address: ProcessAddress, tmp_path: Path
) -> None:
    defaults.enter()
    parent_config = Path.home() / ".kube/config"
    with (
        patch("kube32_sim.testing.isolation.defaults.getpid", return_value=-1),
        defaults.lead_to(Target(tmp_path / "notes")),
    ):
        assert (Path.home() / ".kube/config").read_text() == "the simulator's"
        assert address.url in parent_config.read_text()


def test_library_that_is_still_being_imported_is_configured(defaults: Defaults, address: ProcessAddress) -> None:
    module = Namespace(Configuration=type("Configuration", (), {"_default": None}))
    with patch("kube32_sim.testing.isolation.defaults.sys.modules", {"kubernetes.client.configuration": module}):
        defaults.enter()
    assert module.Configuration._default.host == address.url


def test_library_gets_the_credentials_of_a_cluster_only_while_it_runs(defaults: Defaults, tmp_path: Path) -> None:
    module = Namespace(Configuration=type("Configuration", (), {"_default": None}))
    access = Access("https://127.0.0.1:1", token="secret", ca=b"certificate")
    with patch("kube32_sim.testing.isolation.defaults.sys.modules", {"kubernetes.client.configuration": module}):
        with defaults.lead_to(Target(tmp_path / "notes", access)):
            configuration = module.Configuration._default
        assert module.Configuration._default.api_key == {}
    assert configuration.host == "https://127.0.0.1:1"
    assert configuration.api_key == {"authorization": "Bearer secret", "BearerToken": "Bearer secret"}
    assert Path(configuration.ssl_ca_cert).read_bytes() == b"certificate"


@pytest.mark.parametrize("name", ["KUBERNETES_SERVICE_ACCOUNT", "KUBERNETES_SERVICE_PORTAL"])
def test_variable_that_selects_no_cluster_is_kept(defaults: Defaults, name: str) -> None:
    os.environ[name] = "ours"
    defaults.enter()
    defaults.end_collection()
    assert os.environ[name] == "ours"


@pytest.mark.parametrize(
    "name",
    [
        "KUBERNETES_SERVICE_HOST",
        "KUBERNETES_SERVICE_PORT_HTTPS",
        "KUBERNETES_MASTER",
        "HELM_KUBEAPISERVER",
        "K8S_AUTH_HOST",
        "KUBE_CONFIG_PATH",
        "KUBE_CONFIG_PATHS",
        "KUBE_HOST",
    ],
)
def test_variable_that_selects_a_cluster_is_removed(defaults: Defaults, name: str) -> None:
    os.environ[name] = "production"
    defaults.enter()
    assert name not in os.environ


@pytest.mark.parametrize(
    ("variables", "lower", "upper"),
    [
        ({}, "127.0.0.1", "127.0.0.1"),
        ({"NO_PROXY": "a"}, "a,127.0.0.1", "a,127.0.0.1"),
        ({"no_proxy": "a", "NO_PROXY": "b"}, "a,127.0.0.1", "b,127.0.0.1"),
        ({"no_proxy": "a, 127.0.0.1"}, "a, 127.0.0.1", "a, 127.0.0.1"),
        ({"no_proxy": "127.0.0.10"}, "127.0.0.10,127.0.0.1", "127.0.0.10,127.0.0.1"),
        ({"no_proxy": "*"}, "*", "*"),
    ],
)
def test_proxy_exemption_keeps_the_other_hosts(variables: dict[str, str], lower: str, upper: str) -> None:
    assert build_proxy_exemption(variables) == {"no_proxy": lower, "NO_PROXY": upper}
