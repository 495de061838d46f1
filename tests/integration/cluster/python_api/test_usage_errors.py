"""Test the errors for mistaken calls, and the examples that they show."""

import inspect
import re
import traceback
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from kube32_sim import ApiError, Cluster
from kube32_sim.client import PODS
from kube32_sim.cluster.python_api.examples import EXAMPLES
from kube32_sim.cluster.python_api.operations import ClusterOperations
from kube32_sim.options import OptionError
from kube32_sim.testing import Kube32
from tests.support import objects
from tests.support.handles import get_engine
from tests.support.objects import container, deployment_manifest, named_pod, with_metadata

POD = named_pod("task", restartPolicy="Never", containers=[container(name="main", image="app:1")])
REVIEW = {"apiVersion": "authentication.k8s.io/v1", "kind": "SelfSubjectReview", "metadata": {"name": "me"}}


@pytest.fixture(scope="module", params=["kube32", "kubernetes"])
def cluster(request: pytest.FixtureRequest) -> Iterator[Kube32]:
    """A cluster with a pod that never starts. Tests can share it, because a call that fails changes no object."""
    with Cluster(profile=request.param, clock="virtual", nodes="linux=1") as started:
        started.set_behavior("slow-pull", pull_duration="24h")
        started.apply([POD, deployment_manifest("idle", 0)])
        yield started


@pytest.mark.parametrize(
    ("call", "kind", "message"),
    [
        ('advance("1 day")', ValueError, "invalid duration"),
        ("advance(1e18)", ValueError, "cannot advance the clock"),
        ('api_fault("get", "pods", "lost")', ValueError, "invalid fault 'lost'"),
        ('api_fault("get", PODS, 500)', TypeError, "resource must be a string, not Resource"),
        ('api_fault("create", "pods", status=503)', TypeError, "fault=503"),
        ("apply(None)", TypeError, "a manifest must be a dictionary"),
        ('apply(b"kind: Pod")', TypeError, "not bytes"),
        ('apply({"kind": "Pod"})', ValueError, "the manifest has no apiVersion"),
        ('apply(POD | {"kind": "Pot"})', ValueError, "unknown kind Pot in version v1"),
        ('apply(POD | {"metadata": {}})', ValueError, "metadata.name must be a string"),
        (r'apply("a: [\n")', ValueError, "document 1: "),
        ('apply(Path("missing.yaml"))', ValueError, "missing.yaml"),
        ('apply("-")', ValueError, "standard input is not supported"),
        ("apply(REVIEW)", ValueError, "a SelfSubjectReview cannot be applied; call create() instead"),
        ('assert_object("pod/missing", {})', AssertionError, "pod/missing in default does not exist"),
        ('assert_object("pod/task", {"kind": "Job"})', AssertionError, 'actual:   "Pod"\n  events:\n'),
        ("create([POD, POD])", ValueError, "takes one object, not 2"),
        ("fault(POD)", TypeError, "node must be the name of a node, not dict"),
        ('fault("linux0")', ApiError, 'nodes "linux0" not found; did you mean "linux-0"?'),
        ('fault("linux-9")', ApiError, 'nodes "linux-9" not found'),
        ('fault("linux-0", 5)', ValueError, "invalid fault 5: must be one of"),
        ('fault("linux-0", "burnt")', ValueError, "invalid fault 'burnt': must be one of partitioned, partitioned:"),
        ('fault("linux-0", container="main")', ValueError, "cannot inject stopped into linux-0"),
        ('fault("evict", "pod/task")', ValueError, "the target comes first"),
        ('fault("pods", labels="app=web")', ValueError, 'the target must be "nodes"'),
        ("get()", TypeError, "valid arguments: reference, namespace"),
        ("get(POD)", TypeError, 'a reference must be a string such as "pod/web", not dict'),
        ('get("podz/p")', ValueError, "unknown resource type 'podz'"),
        ('get("pod/task", namespace=3)', TypeError, "namespace must be a string"),
        ("heal(POD)", TypeError, "node must be the name of a node, not dict"),
        ('heal("pod/task")', ValueError, "cannot heal pod/task"),
        ("list(PODS)", TypeError, 'a resource type must be a string such as "pods"'),
        ('list("pods", labels={"app": "web"})', TypeError, "labels must be a selector"),
        ('list("pods", ns="")', TypeError, "argument 'ns'; valid arguments: kind, namespace, labels, fields"),
        (
            'list(kind="pods", selector="", ns="")',
            TypeError,
            "list() got unexpected keyword arguments 'selector', 'ns'",
        ),
        ("logs(POD)", TypeError, "a reference must be a string"),
        ('logs("task")', ApiError, 'first call kube32.wait_for("pod/task"'),
        ('logs("node/linux-0")', ValueError, "node/linux-0 has no logs"),
        ('logs("deploy/idle")', ValueError, "deploy/idle has no pods"),
        ('on_exec("ok")', TypeError, "on_exec takes a function, not str"),
        ('patch("pod/task", [{"op": "add"}])', TypeError, "patch must be a mapping (a JSON merge patch), not list"),
        ('patch("ns/default", {}, subresource="state")', ValueError, "'state' of namespaces: must be one of status"),
        ('patch("pod/task", {}, subresource="log")', ValueError, "invalid subresource 'log' of pods"),
        ('requests("POST")', ValueError, "invalid verb 'POST': must be one of get, list"),
        ('requests("create", "podz")', ValueError, "unknown resource type 'podz'"),
        ('run_locally(image="app:*")', OptionError, "local programs require authentication"),
        ("settle(timeout=5)", ValueError, "requires quiet"),
        ('wait_for([], "delete")', ValueError, "takes one object"),
        ('wait_for("task", "condition=Ready")', ValueError, "use TYPE/NAME"),
        ('wait_for("pod/task", None)', TypeError, "invalid wait condition None"),
        ('wait_for("pod/task", "phase=Running")', ValueError, 'use "jsonpath={.status.phase}=Running"'),
        ('wait_for("pod/task", "CrashLoopBackOff")', ValueError, "waiting.reason}=CrashLoopBackOff"),
        ('wait_for("pod/task", "ready")', ValueError, 'use "condition=Ready"'),
        ('wait_for("pod/task", "condition=Running")', TimeoutError, "use jsonpath={.status.phase}=Running"),
        ('wait_for("pod/task", "delete")', TimeoutError, "has no deletionTimestamp"),
        ('wait_for("pod/missing", "create", timeout=1)', TimeoutError, "create was not met"),
        ('wait_for("pods", "create", labels={})', TypeError, "labels must be a selector"),
        ('wait_for("pods", "create", labels="a=b", timeout=1)', TimeoutError, "no matching object with labels a=b"),
        ('wait_for_watch("pods", timeout="0s")', TimeoutError, "timed out after 0s"),
        ('wait_for_watch("pods", timeout=0.01)', TimeoutError, "waiting for an external client to watch pods"),
        ('wait_for_watch("pods", timeout=float("nan"))', ValueError, "must be finite and non-negative"),
    ],
)
def test_mistaken_call_is_explained_without_an_internal_traceback(cluster: Kube32, call, kind, message) -> None:
    with pytest.raises(kind, match=re.escape(message)) as caught:
        exec(f"cluster.{call}", {"cluster": cluster, "POD": POD, "PODS": PODS, "REVIEW": REVIEW, "Path": Path})
    assert type(caught.value) is kind
    assert "ClusterOperations" not in str(caught.value)
    assert [frame.name for frame in traceback.extract_tb(caught.tb)[2:]] == ["method"]


@pytest.mark.parametrize(
    ("guess", "remedy"),
    [
        (lambda cluster: cluster.fail_requests, "'fail_requests'; it has advance, aio, "),
        (lambda cluster: cluster.evict, 'kube32.fault("pod/web", "evict")'),
        (lambda cluster: cluster.advance_time, 'did you mean "advance"?'),
    ],
)
def test_wrong_guess_is_answered_with_the_remedy(cluster: Kube32, guess, remedy) -> None:
    with pytest.raises((AttributeError, TypeError), match=re.escape(remedy)):
        guess(cluster)


@pytest.mark.parametrize(
    ("arguments", "error", "message"),
    [
        ({"exitcode": 1}, TypeError, "unknown argument 'exitcode'; valid arguments: .*did you mean .exit_code"),
        ({"runs": [{}], "log": "a"}, ValueError, "runs cannot be combined with log"),
        ({"runs": [{}, {"exit": 1}]}, TypeError, r"unknown key 'exit' in runs\[1\].*valid keys: duration, exit_code"),
        ({"probes": {"ready": False}}, TypeError, "unknown key 'ready' in probes; valid keys: startup, readiness"),
        ({"exec": [{"cmd": "ls"}]}, TypeError, r"unknown key 'cmd' in exec\[0\];.* did you mean .command"),
        ({"runs": {"exit_code": 1}}, TypeError, "runs must be a list of dicts with some of the keys duration"),
        ({"runs": [1, 0]}, TypeError, r"runs\[0\] must be a dict with some of the keys duration"),
        ({"runs": [{"exitCode": "1"}]}, TypeError, r"runs\[0\]\['exitCode'\] must be an integer, not str"),
        ({"command": ["python", "app.py"]}, TypeError, "command must be a string, such as"),
        ({"stderr": "boom"}, TypeError, 'did you mean "log"'),
        ({"pull_error": True}, TypeError, "(?s)pull_error must be a string.*pull_error=.not found"),
        ({"logs": [], "exec": {}}, TypeError, "(?s)unknown argument 'logs'.*exec must be a list"),
        ({"runs": [{"reason": "ErrImagePull"}]}, ApiError, r"runs\[0\].reason.*spec.imagePull.error .pull_error"),
        ({"reason": "Evicted", "exit_code": 137}, ApiError, "cannot exit with this reason; inject the pod fault"),
        ({"reason": "OomKilled"}, ApiError, "needs an exit code.*did you mean .OOMKilled"),
        ({"duration": -1}, ApiError, r"spec.runs\[0\].duration"),
    ],
)
def test_invalid_behavior_is_not_created(cluster: Kube32, arguments, error, message) -> None:
    with pytest.raises(error, match=message):
        cluster.set_behavior(**arguments)
    assert len(cluster.list("containerbehaviors")) == 1


def test_remedy_for_the_reason_unhealthy_works_on_a_board() -> None:
    with Cluster(clock="virtual") as boards:
        with pytest.raises(ApiError, match=r'a board runs no probes.*ready_after.*"forever"'):
            boards.set_behavior(reason="Unhealthy")

        boards.set_behavior(ready_after="forever")
        boards.create(objects.with_kind("Pod", objects.pod("pump")))
        boards.advance("5m")

        status = boards.get("pod/pump")["status"]
        assert status["phase"] == "Running"
        assert status["containerStatuses"][0]["ready"] is False


def test_every_method_with_arguments_has_an_example() -> None:
    methods = inspect.getmembers(ClusterOperations, inspect.iscoroutinefunction)
    expected = {name for name, method in methods if name[0] != "_" and len(inspect.signature(method).parameters) > 1}
    assert set(EXAMPLES) == expected


@pytest.mark.parametrize("example", [example for examples in EXAMPLES.values() for example in examples])
def test_example_runs(example: str) -> None:
    needs_authentication = example.startswith("run_locally")
    with Cluster(profile="kubernetes", clock="virtual", nodes=1, tls_self_signed=needs_authentication) as cluster:
        cluster.wait_for(cluster.apply(with_metadata(POD, name="web", labels={"app": "web"})), "condition=Ready")
        if example.startswith("wait_for_watch"):
            get_engine(cluster).watchers = lambda group_resource=None: 1  # type: ignore[method-assign]
        exec(f"kube32.{example.replace('NODE', 'linux-0')}", {"kube32": cluster})


@pytest.mark.parametrize(
    ("nodes", "name"), [(2, "esp32-node-02"), ("esp32-c3=1", "esp32-c3-0"), ("linux=2", "linux-0"), (0, "NAME")]
)
def test_examples_name_a_node_of_the_cluster(nodes: int | str, name: str) -> None:
    with Cluster(clock="virtual", nodes=nodes) as cluster:
        for call in ("fault()", "heal(1)", "patch()", "kill_node()"):
            with pytest.raises((TypeError, AttributeError)) as caught:
                exec(f"kube32.{call}", {"kube32": cluster})
            assert set(re.findall(r'"node/(.*?)"', str(caught.value))) == {name}


def test_invalid_nodes_option_shows_a_form_that_works() -> None:
    options: dict[str, Any] = {"nodes": [{"name": "gpu"}]}
    with pytest.raises(
        OptionError, match=r'"linux=2,esp32-s3=1" or "fleet.yaml", a file of Nodes with names and labels'
    ):
        Cluster(**options)
    with Cluster(profile="kubernetes", clock="virtual", nodes="linux=2,esp32-s3=1") as cluster:
        assert cluster.get("node/linux-0")


def test_positional_argument_of_cluster_must_be_options() -> None:
    with pytest.raises(TypeError, match=r"use keywords, as in Cluster\(nodes=3\)"):
        Cluster(0)


@pytest.mark.parametrize(
    ("arguments", "call"),
    [
        ([["./worker", "--port", 1]], "start('./worker', '--port', 1)"),
        ([Path("worker"), ("--role", "worker")], "start('worker', '--role', 'worker')"),
        ([["python", "kubelet.py"], "url"], "start('kubelet.py', 'url')"),
    ],
)
def test_start_shows_the_right_call_for_a_command_in_a_list(kube32: Kube32, arguments, call: str) -> None:
    with pytest.raises(TypeError, match=re.escape(f"write {call}, or unpack")):
        kube32.start(*arguments)


def test_start_lets_a_function_take_a_list(kube32: Kube32) -> None:
    with pytest.raises(ValueError, match="needs the shared clock"):  # This check comes after that of the arguments.
        kube32.start(print, ["a"])
