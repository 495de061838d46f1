"""Test that a slip in a call of the handle fails the test or warns, and that correct tests get no warning.

Each case is the body of a test in a generated suite. Its cluster has the pod `web`, which runs the image `etl:1`, and
the empty namespace `shop`.
"""

import inspect
import textwrap
from collections.abc import Sequence
from typing import NamedTuple
from xml.etree import ElementTree

import pytest

from kube32_sim.testing import AsyncKube32, Kube32
from tests.support.plugin import SETTINGS, Suite


class Slip(NamedTuple):
    """The arguments of a mistaken call, and a part of the error or warning."""

    arguments: str
    message: str


class Row(NamedTuple):
    """The slips in the calls of one method. A string says why a slip needs neither an error nor a warning."""

    shifted_argument: Slip | str
    misspelled_name: Slip | str
    wrong_namespace: Slip | str
    missing_await: Slip | str


def unawaited(arguments: str = "") -> Slip:
    return Slip(arguments, "was never awaited")


NO_NAME = "It takes no name."
NO_NAMESPACE = "It takes no namespace."
NOT_AWAITABLE = "It is not awaitable in either handle."
NEW_NAME = "It creates the object, so any name is valid."
BY_KEYWORD = "only by keyword"
TOO_MANY = "positional argument"
NOT_FOUND = "not found"
ELSEWHERE = 'never had pod/web in namespace shop, only in namespace default; pass namespace="default"'

TABLE = {
    "advance": Row(Slip('5, "m"', TOO_MANY), NO_NAME, NO_NAMESPACE, unawaited('"5m"')),
    "api_fault": Row(
        Slip('"get", "pods", 500, "web"', "500:web"),
        Slip('"get", "pods", 500, name="wbe"', "injected nothing"),
        NO_NAMESPACE,
        unawaited('"get", "pods", 500'),
    ),
    "apply": Row(
        Slip('pod("a"), "shop"', BY_KEYWORD),
        NEW_NAME,
        Slip('pod("a"), namespace="shpo"', NOT_FOUND),
        unawaited('pod("a")'),
    ),
    "assert_object": Row(
        Slip('"pod/web", {}, "shop"', BY_KEYWORD),
        Slip('"pod/wbe", {}', "does not exist"),
        Slip('"pod/web", {}, namespace="shop"', "does not exist"),
        unawaited('"pod/web", {}'),
    ),
    "clear_api_faults": Row(Slip('"pods"', TOO_MANY), NO_NAME, NO_NAMESPACE, unawaited()),
    "clear_requests": Row(Slip('"pods"', TOO_MANY), NO_NAME, NO_NAMESPACE, unawaited()),
    "close": Row(Slip('"30s"', TOO_MANY), NO_NAME, NO_NAMESPACE, unawaited()),
    "copy": Row(Slip("3", TOO_MANY), Slip("ndoes=3", "ndoes"), NO_NAMESPACE, NOT_AWAITABLE),
    "create": Row(
        Slip('pod("a"), "shop"', BY_KEYWORD),
        NEW_NAME,
        Slip('pod("a"), namespace="shpo"', NOT_FOUND),
        unawaited('pod("a")'),
    ),
    "delete": Row(
        Slip('"pod/web", 0', BY_KEYWORD),
        Slip('"pod/wbe"', NOT_FOUND),
        Slip('"pod/web", namespace="shop"', NOT_FOUND),
        unawaited('"pod/web"'),
    ),
    "events": Row(
        Slip('"node/esp32-node-02", "NodeNotReady"', BY_KEYWORD),
        Slip(
            '"node/esp32-node-2"',
            'events("node/esp32-node-2") proves nothing: the cluster has never had node/esp32-node-2; '
            'did you mean "esp32-node-02"?',
        ),
        Slip('"pod/web", namespace="shop"', ELSEWHERE),
        unawaited(),
    ),
    "fault": Row(
        Slip('"pod/web", "oom", "main"', "oom:main"),
        Slip('"esp32-node-2"', NOT_FOUND),
        Slip('"pod/web", "oom", namespace="shop"', NOT_FOUND),
        unawaited('"esp32-node-02"'),
    ),
    "get": Row(
        Slip('"pod/web", "shop"', BY_KEYWORD),
        Slip('"pod/wbe"', NOT_FOUND),
        Slip('"pod/web", namespace="shop"', NOT_FOUND),
        unawaited('"pod/web"'),
    ),
    "heal": Row(
        Slip('"nodes", "room=barn"', BY_KEYWORD),
        Slip('"esp32-node-2"', NOT_FOUND),
        NO_NAMESPACE,
        unawaited('"esp32-node-02"'),
    ),
    "list": Row(
        Slip('"pods", "app=web"', BY_KEYWORD),
        Slip('"pdos"', "unknown resource type"),
        Slip('"pods", namespace="shpo"', 'never had the namespace "shpo"; did you mean "shop"?'),
        unawaited('"pods"'),
    ),
    "logs": Row(
        Slip('"web", "main"', BY_KEYWORD),
        Slip('"wbe"', NOT_FOUND),
        Slip('"web", namespace="shop"', NOT_FOUND),
        unawaited('"web"'),
    ),
    "on_exec": Row(Slip('"web", print', TOO_MANY), NO_NAME, NO_NAMESPACE, unawaited("print")),
    "patch": Row(
        Slip('"pod/web", {}, "status"', BY_KEYWORD),
        Slip('"pod/wbe", {}', NOT_FOUND),
        Slip('"pod/web", {}, namespace="shop"', NOT_FOUND),
        unawaited('"pod/web", {}'),
    ),
    "real_time": Row(Slip('"30s"', TOO_MANY), NO_NAME, NO_NAMESPACE, NOT_AWAITABLE),
    "requests": Row(
        Slip('"get", "pods", "web"', BY_KEYWORD),
        Slip('"delete", "pod/wbe"', 'requests("delete", "pod/wbe") proves nothing'),
        Slip('"delete", "pod/web", namespace="shop"', ELSEWHERE),
        unawaited(),
    ),
    "run_locally": Row(
        Slip('"etl:*"', BY_KEYWORD),
        "The rule stays unused. That needs a cluster with authentication, so `OTHER_SLIPS` has this case.",
        "The rule stays unused, as with a misspelled name.",
        unawaited('image="etl:*"'),
    ),
    "set_behavior": Row(
        Slip('"etl:*", exit_code=1', "metadata.name"),
        Slip('image="elt:1", exit_code=1', 'started after the call; did you mean "etl:1"?'),
        Slip('namespace="shop", exit_code=1', 'started after the call; did you mean namespace="default"?'),
        unawaited("exit_code=1"),
    ),
    "settle": Row(Slip('"1s"', BY_KEYWORD), NO_NAME, NO_NAMESPACE, unawaited()),
    "start": Row(
        "Every further argument belongs to the program.",
        Slip('"kubelt.py"', "kubelt.py"),
        NO_NAMESPACE,
        unawaited("print"),
    ),
    "wait_for": Row(
        Slip('"pod/web", "delete", "30s"', BY_KEYWORD),
        Slip('"pod/wbe", "delete"', 'wait_for("pod/wbe", "delete") proves nothing'),
        Slip('"pod/web", "delete", namespace="shop"', ELSEWHERE),
        unawaited('"pod/none", "condition=Ready"'),
    ),
    "wait_for_watch": Row(
        Slip('"pods", "shop"', BY_KEYWORD), Slip('"pdos"', "unknown resource type"), NO_NAMESPACE, unawaited('"pods"')
    ),
}

OTHER_SLIPS = {
    'kube32.requests("get", "pods/log")': "by their .subresource",
    'kube32.requests("create", "pods/eviction")': "by their .subresource",
    'kube32.requests("create", "pod/a", namespace="shpo")': 'did you mean "shop"?',
    'kube32.events(namespace="shpo")': 'events(namespace="shpo") proves nothing',
    'kube32.events("pod/wbe", namespace=None)': 'did you mean "web"?',
    'remove(kube32, "pod/web"); kube32.events("pod/wbe")': 'did you mean "web"?',
    'kube32.events("pod/deleted-in-tempalte")': 'did you mean "deleted-in-template"?',
    'kube32.create(SERVICE); kube32.requests("get", "endpoints/wbe")': 'did you mean "web"?',
    'kube32.wait_for(pod("wbe"), "delete")': 'wait_for("pod/wbe", "delete") proves nothing',
    'kube32.wait_for("pods", "delete", namespace="shpo")': 'did you mean "shop"?',
    'kube32.wait_for("pod/web", "delete", namespace=None)': "pass the namespace",
    'kube32_session.events("pod/wbe")': "never had pod/wbe",
    "kube32_factory().set_behavior(exit_code=1)": "affected no container",
    'kube32.set_behavior(image="etl", exit_code=1); run(kube32, "a")': 'use image="etl:*"',
    'kube32.set_behavior(exit_code=1); kube32.advance("1m")': "had already started",
    'kube32.set_behavior(pull_error="no"); kube32.advance("1m")': "had already started",
    'kube32.set_behavior(exit_code=1); kube32.set_behavior(log="a"); run(kube32, "a")': "followed another behavior",
    'kube32_factory(tls_self_signed=True).run_locally(image="op")': 'run_locally(image="op", ...) affected no',
}

CORRECT_TESTS = [
    'kube32.requests("delete", "pod/web")',
    'kube32.requests("create", "pod/never")',
    'kube32.requests("get", "nodes", namespace="ignored"); kube32.list("pv", namespace="ignored")',
    'kube32.list("pods", namespace="shop", labels="app=none")',
    'kube32.events("pod/deleted-in-template")',
    'kube32.create(SERVICE); kube32.requests("get", "endpointslice/web")',
    'kube32.create(SERVICE); remove(kube32, "service/web"); kube32.wait_for("endpoints/web", "delete")',
    'kube32.events("pod/later"); run(kube32, "later")',
    'kube32.events("namespace/shop"); kube32.close()',
    # Boards have no garbage collector, so this is correct only on Kubernetes.
    'linux = kube32_factory(profile="kubernetes"); run(linux, "web"); name = remove_by_owner(linux)\n'
    'linux.advance("3h"); linux.wait_for(f"pod/{name}", "delete")',
    'remove(kube32, "namespace/shop"); kube32.list("pods", namespace="shop")',
    'remove(kube32, "event/" + kube32.events()[0]["metadata"]["name"])',
    'send(kube32, "lab/pods/a"); kube32.clear_requests(); kube32.events("pod/a", namespace="lab")',
    'send(kube32, "lab/pods", pod("a")); kube32.events("pod/a", namespace="lab")',
    'with pytest.raises(ApiError): kube32.create(pod("a") | {"spec": {}})\nkube32.events("pod/a")',
    'with pytest.raises(ApiError): kube32.delete("pod/a")\nkube32.wait_for("pod/a", "delete")',
    'monkeypatch.setattr("kube32_sim.features.history.name_log.MAX_BYTES", 1)\n'
    'run(kube32, "a"); kube32.events("pod/wbe")',
    'first = kube32_factory(store="sqlite:state.db"); run(first, "a"); remove(first, "pod/a"); first.close()\n'
    'kube32_factory(store="sqlite:state.db").wait_for("pod/a", "delete")',
    'kube32.set_behavior(log="a"); run(kube32, "a"); remove(kube32, "pod/a")',
    'kube32.set_behavior("b", log="a"); run(kube32, "a"); kube32.delete("containerbehavior/b")',
    'kube32.set_behavior(pull_error="not found"); run(kube32, "a")',
    'kube32.set_behavior(usage={"cpu": "1m"}); kube32.set_behavior(image="etl:*")',
    'kube32.set_behavior(exit_code=0); kube32.fault("pod/web", "crash"); kube32.advance("1m")',
    'kube32.set_behavior(log="a")\nwith kube32.copy() as copy: run(copy, "a")',
    'linux = kube32_factory(profile="kubernetes"); linux.set_behavior(pull_error="no"); run(linux, "a")',
    "kube32.set_behavior(exit_code=1); pytest.skip()",
    'request.getfixturevalue("unused_behavior")',
]

HEADER = """
import http.client, json
import pytest
from kube32_sim import ApiError

SERVICE = {
    "apiVersion": "v1",
    "kind": "Service",
    "metadata": {"name": "web"},
    "spec": {"selector": {"app": "web"}, "ports": [{"port": 80}]},
}

def pod(name, **metadata):
    spec = {"containers": [{"name": "main", "image": "etl:1"}]}
    return {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name, **metadata}, "spec": spec}

def run(cluster, name):
    cluster.create(pod(name))
    cluster.advance("10s")

def remove(cluster, reference):
    cluster.delete(reference)
    cluster.wait_for(reference, "delete")

def remove_by_owner(cluster):
    owner = {"apiVersion": "v1", "kind": "Pod", "name": "web", "uid": cluster.get("pod/web")["metadata"]["uid"]}
    dependent = cluster.create(pod("", generateName="a-", ownerReferences=[owner]))
    remove(cluster, "pod/web")
    return dependent["metadata"]["name"]

def send(cluster, path, body=None):
    connection = http.client.HTTPConnection("127.0.0.1", cluster.port)
    headers = {"Content-Type": "application/json"}
    connection.request("POST" if body else "GET", "/api/v1/namespaces/" + path, body and json.dumps(body), headers)
    assert connection.getresponse().status == 404
    connection.close()

@pytest.fixture(scope="session")
def kube32_template(kube32_session):
    kube32_session.set_behavior(image="unused", exit_code=1)
    kube32_session.create({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "shop"}})
    run(kube32_session, "deleted-in-template")
    remove(kube32_session, "pod/deleted-in-template")
    kube32_session.advance("2h")
    run(kube32_session, "web")
    return kube32_session

@pytest.fixture
def unused_behavior(kube32):
    kube32.set_behavior(image="unused", exit_code=1)
    yield
    kube32.set_behavior(image="unused", exit_code=2)
"""


def run_cases(suite: Suite, bodies: Sequence[str]) -> dict[str, str]:
    """Run each body as a test, and return the text of its errors and of its first warning."""
    fixtures = "kube32, kube32_session, kube32_factory, request, monkeypatch"
    tests = [f"def test_{number}({fixtures}):\n{textwrap.indent(body, '    ')}" for number, body in enumerate(bodies)]
    suite.settings(SETTINGS + "kube32_clock = shared\n")
    suite.write(test_cases="\n".join([HEADER, *tests]))
    suite.run("-Werror::kube32_sim.testing.ApiWarning", "--junitxml=report.xml", "--tb=native")
    problems: dict[str, str] = {}
    for case in ElementTree.parse(suite.home / "report.xml").iter("testcase"):
        body = bodies[int(case.attrib["name"].removeprefix("test_"))]
        messages = [child.attrib["message"] for child in case if child.tag in ("failure", "error")]
        problems[body] = problems.get(body, "") + "\n".join(messages)
    return problems


def test_every_public_method_has_a_row() -> None:
    for handle in (Kube32, AsyncKube32):
        assert {name for name, _ in inspect.getmembers(handle, callable) if not name.startswith("_")} == set(TABLE)


def test_each_slip_fails_or_warns(suite: Suite) -> None:
    expected = dict(OTHER_SLIPS)
    for method, row in TABLE.items():
        for column, slip in row._asdict().items():
            handle = "kube32.aio" if column == "missing_await" else "kube32"
            if isinstance(slip, Slip):
                expected[f"{handle}.{method}({slip.arguments})"] = slip.message
    problems = run_cases(suite, list(expected))
    assert {body: problems[body] for body, message in expected.items() if message not in problems[body]} == {}


@pytest.mark.slow
def test_correct_tests_get_no_warning(suite: Suite) -> None:
    assert run_cases(suite, CORRECT_TESTS) == dict.fromkeys(CORRECT_TESTS, "")


@pytest.mark.slow
def test_behavior_that_only_a_kubelet_process_uses_gets_no_warning(suite: Suite) -> None:
    suite.write(
        test_it="""
        import subprocess, sys, pytest

        @pytest.mark.kube32(nodes=0, clock="real")
        def test_it(kube32):
            kube32.set_behavior(exit_code=1)
            command = [sys.executable, "-m", "kube32_sim", "kubelet", "--name=desk", "--kubeconfig", kube32.kubeconfig]
            with subprocess.Popen(command) as kubelet:
                try:
                    spec = {"restartPolicy": "Never", "containers": [{"name": "main", "image": "etl:1"}]}
                    kube32.create({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "etl"}, "spec": spec})
                    kube32.wait_for("pod/etl", "jsonpath={.status.phase}=Failed", timeout="2m")
                finally:
                    kubelet.terminate()
        """
    )
    suite.run("-Werror::kube32_sim.testing.ApiWarning").assert_outcomes(passed=1)
