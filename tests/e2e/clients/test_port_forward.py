"""Forward ports with kubectl, the official client and kr8s."""

import http.client
import random
import socket
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager

import kubernetes
import pytest
import websocket

from kube32_sim import Cluster
from kube32_sim.apiserver.endpoints import port_forward, spdy
from kube32_sim.apiserver.endpoints.port_forward import TUNNEL_PROTOCOL
from tests.support import local_programs, objects
from tests.support.kubectl import Kubectl
from tests.support.ports import reserve_port
from tests.support.spdy import SpdyClient, control_frame
from tests.support.waiting import WAIT_TIMEOUT, until

HTTP = [{"port": 8080, "path": "/", "body": "fine\n"}, {"port": 9090, "status": 503, "body": "x" * 100_000}]
# It replies only after the end of its input.
ECHO = """
import socket
server = socket.create_server(("127.0.0.1", 0))
print(server.getsockname()[1], flush=True)
while True:
    with server.accept()[0] as connection, connection.makefile("rb") as file:
        connection.sendall(file.read())
"""
# It logs the size of each connection's input. It is slow to begin, so that the input has to wait.
SINK = """
import socket, time
server = socket.create_server(("127.0.0.1", 0))
print(server.getsockname()[1], flush=True)
while True:
    with server.accept()[0] as connection:
        time.sleep(0.1)
        size = 0
        while data := connection.recv(65536):
            size += len(data)
        print(f"received {size}", flush=True)
"""
TALKER = """
import socket, time
server = socket.create_server(("127.0.0.1", 0))
print(server.getsockname()[1], flush=True)
connection, _ = server.accept()
try:
    while connection.send(b"."):
        time.sleep(0.01)
except ConnectionError:
    print("disconnected", flush=True)
time.sleep(600)
"""
KR8S = """
import sys, httpx, kr8s
(pod, *_) = kr8s.api(kubeconfig=sys.argv[1]).get("pods")
with pod.portforward(8080, local_port=int(sys.argv[2])) as port:
    print(httpx.get(f"http://127.0.0.1:{port}", trust_env=False).text, end="")
"""


@contextmanager
def running_website(directory, **options):
    with Cluster(clock="virtual", kubeconfig=directory / "kubeconfig", **options) as cluster:
        cluster.set_behavior(image="web", http=HTTP)
        main = {"name": "main", "image": "web", "ports": [{"name": "http", "containerPort": 8080}]}
        cluster.create(objects.deployment_manifest("web", template=objects.pod_template("web", containers=[main])))
        ports = [{"port": 80, "targetPort": "http"}]
        cluster.create(objects.manifest("Service", "web", spec={"selector": {"app": "web"}, "ports": ports}))
        cluster.advance("10s")
        yield cluster


@pytest.fixture
def site(tmp_path):
    with running_website(tmp_path, profile="kubernetes") as cluster:
        yield cluster


@pytest.fixture
def local(tmp_path):
    with Cluster(kubeconfig=tmp_path / "kubeconfig", authorization_mode="RBAC", **local_programs.OPTIONS) as cluster:
        cluster.run_locally(image=local_programs.IMAGE)
        yield cluster


def get_pod_name(cluster):
    return cluster.list("pods")[0]["metadata"]["name"]


@contextmanager
def forwarding(directory, target, *ports):
    """Run `kubectl port-forward`, and yield its output and its local ports."""
    kubectl = Kubectl(directory / "kubeconfig", directory, "default")
    with kubectl.streaming("port-forward", "--address=127.0.0.1", target, *(f":{port}" for port in ports)) as lines:
        announced = [lines.wait_for(lambda line: "Forwarding from" in line, "port") for _ in ports]
        yield lines, *(int(line.split()[2].partition(":")[2]) for line in announced)


def connect(port):
    return closing(http.client.HTTPConnection("127.0.0.1", port, timeout=WAIT_TIMEOUT))


def request(connection, path="/", method="GET", body=None):
    connection.request(method, path, body)
    response = connection.getresponse()
    return response.status, response.read()


def get(port):
    with connect(port) as connection:
        return request(connection)


def exchange(port, data):
    with socket.create_connection(("127.0.0.1", port), WAIT_TIMEOUT) as connection, connection.makefile("rb") as file:
        connection.sendall(data)
        connection.shutdown(socket.SHUT_WR)
        return file.read()


@contextmanager
def open_tunnel(cluster):
    url = f"{cluster.url.replace('http', 'ws')}/api/v1/namespaces/default/pods/{get_pod_name(cluster)}/portforward"
    tunnel = websocket.create_connection(url, WAIT_TIMEOUT, subprotocols=[TUNNEL_PROTOCOL])
    with closing(tunnel.sock):
        yield tunnel


@pytest.mark.parametrize("profile", ["kube32", "kubernetes"])
def test_kubectl_forwards_concurrent_connections_to_several_ports(tmp_path, profile):
    with (
        running_website(tmp_path, profile=profile),
        forwarding(tmp_path, "deploy/web", 8080, 9090) as (_, first, second),
        ThreadPoolExecutor(8) as pool,
    ):
        assert list(pool.map(get, [first, second] * 10)) == [(200, b"fine\n"), (503, b"x" * 100_000)] * 10


def test_connection_to_a_service_serves_several_requests(site, tmp_path):
    with forwarding(tmp_path, "service/web", 80) as (_, port), connect(port) as connection:
        assert request(connection, "/other") == (404, b"")
        assert request(connection, method="HEAD") == (200, b"")
        assert request(connection, method="POST", body=bytes(1 << 20)) == (200, b"fine\n")
        assert request(connection, method="POST", body=iter([b"in", b"chunks"])) == (200, b"fine\n")
        assert exchange(port, b"PING\r\n").startswith(b"HTTP/1.1 400 ")


def test_port_without_replies_says_how_to_describe_it(site, tmp_path):
    with forwarding(tmp_path, "deploy/web", 81) as (lines, port):
        assert exchange(port, b"") == b""
        assert "add an http entry" in lines.wait_for(lambda line: "connection refused" in line, "error")


def test_forward_ends_with_its_pod(site, tmp_path):
    name = get_pod_name(site)
    with forwarding(tmp_path, f"pod/{name}", 8080) as (lines, _):
        site.delete(f"pod/{name}")
        site.advance("1m")
        assert lines.wait_for(lambda line: "lost connection to pod" in line, "error")


def test_api_faults_apply(site, tmp_path):
    site.api_fault("*", "pods/portforward", 503, times=None)
    assert "error" in Kubectl(tmp_path / "kubeconfig", tmp_path, "default").fails("port-forward", "deploy/web", ":8080")
    site.clear_api_faults()
    with forwarding(tmp_path, "deploy/web", 8080) as (lines, port):
        assert get(port) == (200, b"fine\n")
        site.api_fault("*", "pods/portforward", "reset")
        assert lines.wait_for(lambda line: "lost connection to pod" in line, "error")


def test_strict_mode_has_no_port_forwarding(tmp_path):
    with running_website(tmp_path, strict=True) as cluster, pytest.raises(websocket.WebSocketException, match="404"):
        open_tunnel(cluster).__enter__()


def test_official_client_gets_a_socket_for_each_port(site, tmp_path):
    with kubernetes.config.new_client_from_config(str(tmp_path / "kubeconfig")) as client:
        call = kubernetes.client.CoreV1Api(client).connect_get_namespaced_pod_portforward
        forward = kubernetes.stream.portforward(call, get_pod_name(site), "default", ports="81,8080")
        forward.socket(8080).sendall(b"GET / HTTP/1.0\r\n\r\n")
        with forward.socket(8080).makefile("rb") as file:
            assert file.read() == b"HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\nfine\n"
        assert "nothing answers on port 81" in forward.error(81)
        forward.close()
        forward.websocket.shutdown()  # The client leaves this open if the server has closed first.


def test_kr8s_forwards_a_port(site, tmp_path):
    # It has its own process, because kr8s keeps its connections open.
    # Left to itself, it would pick a port at random, which another test's connection may be using.
    command = [sys.executable, "-c", KR8S, str(tmp_path / "kubeconfig"), str(reserve_port())]
    assert subprocess.check_output(command, text=True, timeout=WAIT_TIMEOUT) == "fine\n"


def test_forward_needs_permission(local, tmp_path):
    local_programs.start(local, local_programs.build_local_pod("echo started; sleep 600"))
    kubectl = Kubectl(tmp_path / "kubeconfig", tmp_path, "default")
    kubectl("create", "rolebinding", "view", "--clusterrole=view", "--user=ann")
    assert 'cannot create resource "pods/portforward"' in kubectl.fails("--as=ann", "port-forward", "pod/p", ":80")


def test_local_program_gets_the_bytes_and_the_end_of_the_input(local, tmp_path):
    pod = local_programs.build_local_pod("", container={"command": [sys.executable, "-c", ECHO]})
    (remote,) = local_programs.start(local, pod)
    data = random.Random(1).randbytes(5 << 20)
    with forwarding(tmp_path, "pod/p", remote) as (_, port):
        assert exchange(port, data) == data


def start_sink(cluster):
    pod = local_programs.build_local_pod("", container={"command": [sys.executable, "-c", SINK]})
    return int(local_programs.start(cluster, pod)[0])


def wait_for_delivery(cluster):
    until(lambda: "received" in cluster.logs("pod/p"), "the program reaches the end of its input")
    return int(cluster.logs("pod/p").split()[-1])


def connect_websocket(cluster, query="", protocol="v4.channel.k8s.io"):
    with kubernetes.config.new_client_from_config(str(cluster.kubeconfig)) as client:
        configuration = client.configuration
        url = f"{cluster.url.replace('http', 'ws')}/api/v1/namespaces/default/pods/p/portforward{query}"
        tls = {"ca_certs": configuration.ssl_ca_cert}
        header = [f"Authorization: {next(iter(configuration.api_key.values()))}"]
        return websocket.create_connection(url, WAIT_TIMEOUT, subprotocols=[protocol], sslopt=tls, header=header)


@pytest.mark.parametrize("ending", ["close", "shutdown"])
@pytest.mark.parametrize("size", [1, 16 << 10, 64 << 10])
def test_local_program_gets_what_a_client_sends_just_before_it_leaves(local, ending, size):
    client = connect_websocket(local, f"?ports={start_sink(local)}")
    client.recv_data()  # Both channels announce their port.
    client.recv_data()
    for _ in range(50):
        client.send_binary(b"\0" + bytes(size))
    getattr(client, ending)()
    assert wait_for_delivery(local) == 50 * size


def test_local_program_gets_what_kubectl_sends_before_it_resets_a_stream(local):
    port = start_sink(local)
    with closing(connect_websocket(local, protocol=TUNNEL_PROTOCOL)) as tunnel:
        reset = spdy.ResetStream(3).encode()
        tunnel.send_binary(SpdyClient().open_connection(1, port) + spdy.Data(3, b"last words").encode() + reset)
        assert wait_for_delivery(local) == 10


def test_program_that_never_reads_is_disconnected_after_its_client(local, monkeypatch):
    monkeypatch.setattr(port_forward, "DELIVERY_SECONDS", 0.01)
    pod = local_programs.build_local_pod("", container={"command": [sys.executable, "-c", TALKER]})
    (port,) = local_programs.start(local, pod)
    with closing(connect_websocket(local, f"?ports={port}")) as client:
        for _ in range(3):  # The third message is the program's.
            client.recv_data()
    until(lambda: "disconnected" in local.logs("pod/p"), "the program loses its connection")


def test_connection_beyond_the_limit_is_refused_alone(site, tmp_path, monkeypatch):
    monkeypatch.setattr(port_forward, "MAX_CONNECTIONS", 1)
    with forwarding(tmp_path, "deploy/web", 8080) as (_, port), connect(port) as first:
        assert request(first) == (200, b"fine\n")
        assert exchange(port, b"") == b""
        assert request(first) == (200, b"fine\n")


def test_port_of_another_process_is_never_reached(local, tmp_path):
    local_programs.start(local, local_programs.build_local_pod("echo started; sleep 600"))
    with (
        socket.create_server(("127.0.0.1", 0)) as other,
        forwarding(tmp_path, "pod/p", other.getsockname()[1]) as (lines, port),
    ):
        assert exchange(port, b"") == b""
        assert "outside this cluster" in lines.wait_for(lambda line: "connection refused" in line, "error")
        other.setblocking(False)
        with pytest.raises(BlockingIOError):
            other.accept()


@pytest.mark.parametrize(
    "data", [b"\xff" * 8, control_frame(1, bytes(20)), SpdyClient().open_connection(1, 0)], ids=["size", "zlib", "port"]
)
def test_bad_frame_closes_only_its_own_connection(site, data):
    with open_tunnel(site) as good, open_tunnel(site) as bad:
        bad.send_binary(data)
        opcode, reason = bad.recv_data()
        assert (opcode, int.from_bytes(reason[:2])) == (websocket.ABNF.OPCODE_CLOSE, 1002)
        good.send_binary(spdy.Ping(1).encode())
        assert good.recv() == spdy.Ping(1).encode()
