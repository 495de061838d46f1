"""Test the guide "Move from the simulator to real boards"."""

import json
import runpy
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer
from urllib.request import urlopen

import pytest
from kubernetes import client

from kube32_sim import Cluster
from tests.support.documents import Page, blocks, run, user_environment
from tests.support.servers import CLONE

OMITTED = ("imageID", "architecture", "bootID", "kubeProxyVersion", "machineID", "operatingSystem", "systemUUID")
SUITE = """
import pytest
from kubernetes import client, config

@pytest.mark.parametrize("number", range(2))
def test_nodes(kube32, number):
    with config.new_client_from_config(kube32.kubeconfig) as connection:
        assert client.CoreV1Api(connection).list_node().items
"""


def omit_fields(obj):
    return {name: value for name, value in obj.items() if name not in OMITTED}


class BoardProxy(BaseHTTPRequestHandler):
    """Forwards reads to the simulator, and removes the fields that a board omits."""

    def do_GET(self):
        with urlopen(self.server.cluster_url + self.path) as response:
            body = json.load(response, object_hook=omit_fields)
        self.send_response_only(200)
        self.send_header("Content-Type", "application/json")
        self.end_headers()
        self.wfile.write(json.dumps(body).encode())


@pytest.fixture(scope="module")
def board_api():
    with (
        Cluster(clock="virtual", nodes=1, strict=True, firmware="0.1") as cluster,
        HTTPServer(("127.0.0.1", 0), BoardProxy) as proxy,
        client.ApiClient(client.Configuration(host=f"http://127.0.0.1:{proxy.server_port}")) as connection,
    ):
        cluster.apply(CLONE / "examples/echo-pod.yaml")
        cluster.wait_for("pods", "condition=Ready")
        proxy.cluster_url = cluster.url
        threading.Thread(target=proxy.serve_forever, args=(0.01,), daemon=True).start()
        yield client.CoreV1Api(connection)
        proxy.shutdown()


def test_ordinary_calls_fail_on_the_responses_of_a_board(board_api):
    with pytest.raises(ValueError, match="architecture"):
        board_api.list_node()
    with pytest.raises(ValueError, match=r"imageID|image_id"):
        board_api.list_namespaced_pod("default")


def test_recipe_reads_the_responses_of_a_board(board_api, capsys):
    runpy.run_path(str(CLONE / "examples/read_boards.py"))["print_nodes_and_pods"](board_api)
    assert capsys.readouterr().out == "esp32-node-01 v1.33.0-kube32\necho Running\n"


@pytest.mark.slow
@pytest.mark.parametrize("options", ["-W error", "-n 2 -W error::kube32_sim.testing.ApiWarning"])
def test_summary_has_one_reminder_which_fails_no_test(tmp_path, options):
    [settings] = blocks(Page("docs/how-to/real-boards.md").text, "ini")
    (tmp_path / "pytest.ini").write_text(settings + "asyncio_default_fixture_loop_scope = function\n")
    (tmp_path / "test_nodes.py").write_text(SUITE)
    command = f"cd && python -m pytest -q --basetemp=temp {options} test_nodes.py"
    output = run(command, user_environment(tmp_path, tmp_path / "none"))
    assert "2 passed" in output
    assert "error" not in output
    assert output.count("imageID") == 1
