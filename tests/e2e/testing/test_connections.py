"""Test how the fixture's cluster takes connections in a user's suite."""

import pytest

from tests.support.plugin import Suite

pytestmark = pytest.mark.slow

WITHOUT_SOCKETS = """
import os, subprocess, sys, urllib.request
from pathlib import Path
from unittest import mock
import pytest, pytest_socket, yaml

FETCH = '''
import ssl, sys, urllib.request
urllib.request.urlopen(sys.argv[1] + "/readyz", context=ssl._create_unverified_context(), timeout=60)
'''

def assert_is_served(cluster):
    default = yaml.safe_load(Path(os.environ["KUBECONFIG"]).read_text())["clusters"][0]["cluster"]["server"]
    for url in {cluster.url, default}:
        subprocess.run([sys.executable, "-c", FETCH, url], check=True)

@pytest.fixture(params=["mock", "pytest-socket"])
def no_sockets(request):
    if request.param == "mock":
        with mock.patch("socket.socket"):
            yield
    else:
        pytest_socket.disable_socket()
        yield
        pytest_socket.enable_socket()

def test_mock_begins_first(no_sockets, kube32):
    assert_is_served(kube32)

def test_cluster_begins_first(kube32, no_sockets):
    assert_is_served(kube32)

@pytest.mark.kube32(tls_self_signed=True)
def test_tls(no_sockets, kube32):
    assert_is_served(kube32)

def test_afterwards(kube32):
    urllib.request.urlopen(f"{kube32.url}/readyz").close()
    assert_is_served(kube32)
"""


@pytest.mark.parametrize("clock", ["ticking", "shared"])
@pytest.mark.parametrize("isolate", ["true", "false"])
def test_cluster_accepts_connections_while_a_suite_has_no_sockets(suite: Suite, clock: str, isolate: str) -> None:
    suite.write(test_it=WITHOUT_SOCKETS)
    suite.run(f"-okube32_clock={clock}", f"-okube32_isolate={isolate}").assert_outcomes(passed=7, warnings=0)


def test_report_names_the_remedy_for_a_client_that_only_speaks_https(suite: Suite) -> None:
    suite.write(
        test_it="""
        import urllib.request, yaml
        from pathlib import Path

        def test_own_port(kube32):
            urllib.request.urlopen(f"https://127.0.0.1:{kube32.port}/version")

        def test_address_in_the_kubeconfig(kube32):
            server = yaml.safe_load(Path(kube32.kubeconfig).read_text())["clusters"][0]["cluster"]["server"]
            urllib.request.urlopen(server.replace("http:", "https:"))
        """
    )
    result = suite.run("--tb=short")
    result.assert_outcomes(failed=2)
    remedy = "*TLS handshake on a plain HTTP port: *--tls-self-signed*token*kubeconfig"
    result.stdout.fnmatch_lines(["_* test_own_port *", remedy, "_* test_address_in_the_kubeconfig *", remedy])
