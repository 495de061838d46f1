"""The tests that are explored. Their parameter selects a planted bug, or none if it is `correct`."""

from __future__ import annotations

import sys
import threading
from collections.abc import Iterator

import httpx
import pytest
from programs import Launcher, Leader, Operator, create_after_watching, run_command

from kube32_sim.testing import Kube32

pytestmark = pytest.mark.kube32(profile="kubernetes")


@pytest.fixture
def http(kube32: Kube32) -> httpx.Client:
    # Without `verify`, each client would spend 30 ms on loading certificates.
    return httpx.Client(base_url=f"{kube32.url}/api/v1/namespaces/default", trust_env=False, verify=False, timeout=60)


@pytest.fixture
def operator(kube32: Kube32, http: httpx.Client, bug: str) -> Iterator[None]:
    operator = Operator(http, bug)
    threading.Thread(target=operator.run, daemon=True).start()
    kube32.wait_for_watch("configmaps")
    yield
    operator.stopped.set()


def test_launcher(http: httpx.Client, bug: str) -> None:
    assert Launcher(http, bug).run() == "first\nlast\n"


@pytest.mark.usefixtures("operator")
def test_operator(kube32: Kube32) -> None:
    kube32.create({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "a", "labels": {"task": ""}}})
    kube32.wait_for("configmap/a", "jsonpath={.data.done}=yes")
    kube32.get("secret/a")


def test_cache(kube32: Kube32, http: httpx.Client, bug: str) -> None:
    create_after_watching(http, bug)
    assert len(kube32.list("secrets")) == 1


def test_wait(http: httpx.Client, bug: str) -> None:
    launcher = Launcher(http, bug)
    launcher.wait(launcher.create(), "Succeeded")


def test_leader(kube32: Kube32, http: httpx.Client, bug: str) -> None:
    kube32.create({"apiVersion": "coordination.k8s.io/v1", "kind": "Lease", "metadata": {"name": "leader"}})
    leader = Leader(http, bug)
    leader.lead(renewals=2)
    assert not leader.is_leader or kube32.get("lease/leader")["metadata"].get("annotations") == {"renewals": "2"}


def test_exec(kube32: Kube32, http: httpx.Client, bug: str) -> None:
    spec = {"containers": [{"name": "main", "image": "busybox", "command": ["sleep", "infinity"]}]}
    kube32.create({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "shell"}, "spec": spec})
    kube32.wait_for("pod/shell", "condition=Ready")
    assert run_command(http, bug) == b"hi\n"


# Marks a ConfigMap as done and creates a Secret. In the wrong order, a restart in between loses the Secret.
PROGRAM = """
import http.client, json, os, signal, ssl, sys, time

with open(os.environ["KUBECONFIG"]) as file:
    config = json.load(file)
headers = {"Authorization": "Bearer " + config["users"][0]["user"]["token"], "Content-Type": "application/json"}

def send(method, path, body=None):
    while True:
        address = config["clusters"][0]["cluster"]["server"].removeprefix("https://")
        connection = http.client.HTTPSConnection(address, context=ssl.SSLContext(ssl.PROTOCOL_TLS))
        try:
            connection.request(method, "/api/v1/namespaces/default/" + path, body, headers)
            if (status := connection.getresponse().status) < 429:
                return status
        except OSError:
            time.sleep(0.1)

if send("GET", "configmaps/a") == 404:
    for resource in sys.argv[1:]:
        send("POST", resource, '{"metadata": {"name": "a"}}')
signal.pause()
"""


@pytest.mark.kube32(tls_self_signed=True, authorization_mode="AlwaysAllow")
def test_local_program(kube32: Kube32, bug: str) -> None:
    order = ["configmaps", "secrets"] if bug == "marks-done-first" else ["secrets", "configmaps"]
    kube32.run_locally(image="program", command=[sys.executable, "-I", "-S", "-c", PROGRAM, *order])
    spec = {"containers": [{"name": "main", "image": "program"}]}
    kube32.create({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "program"}, "spec": spec})
    kube32.wait_for("secret/a", "create")
    kube32.wait_for("configmap/a", "create")
