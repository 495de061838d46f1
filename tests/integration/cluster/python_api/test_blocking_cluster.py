"""The synchronous API: `with Cluster(...) as cluster`."""

import asyncio
import os
import socket
import subprocess
import sys
import threading
import traceback
from collections.abc import Iterator
from dataclasses import replace
from datetime import UTC, datetime
from enum import Enum
from pathlib import Path

import pytest

from kube32_sim import Cluster
from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.client import PODS
from kube32_sim.client.http import HttpClient
from kube32_sim.client.kubeconfig import read_access
from kube32_sim.cluster.event_loop import THREAD_NAME
from kube32_sim.options import OptionError, ServeOptions
from kube32_sim.testing import Kube32
from tests.support import objects
from tests.support.crds import ANY_OBJECT_SCHEMA, custom_object, definition, definition_manifest, object_schema, version
from tests.support.handles import BlockingClient, get_engine, run_in_cluster
from tests.support.servers import command_environment, run_python
from tests.support.waiting import WAIT_TIMEOUT, until

POD = objects.named_pod("led")
WEB = objects.deployment_manifest("web", 2)


def loop_threads() -> list[str]:
    return [thread.name for thread in threading.enumerate() if thread.name == THREAD_NAME]


@pytest.fixture
def cluster() -> Iterator[Kube32]:
    with Cluster(clock="virtual") as cluster:
        yield cluster


def test_wait_for_covers_all_matching_objects(cluster: Kube32) -> None:
    cluster.apply(WEB)
    results = cluster.wait_for("pods", "condition=Ready", labels="app=web")
    assert len(results) == 2
    cluster.delete("deploy/web")
    cluster.wait_for("pods", "delete", labels="app=web")
    assert cluster.list("pods") == []


def test_wait_for_times_out_with_diagnostics(cluster: Kube32) -> None:
    cluster.apply(POD)
    with pytest.raises(TimeoutError, match=r"pod/led in default: condition=Blue was not met within 1m30s"):
        cluster.wait_for("pod/led", "condition=Blue", timeout="90s")
    assert cluster.now == datetime(2026, 1, 1, 0, 1, 30, tzinfo=UTC)
    with pytest.raises(TimeoutError, match=r"last seen: no matching object; existing objects: led$"):
        cluster.wait_for("pod/leg", "create", timeout=1)


def test_wait_for_works_with_real_clock() -> None:
    with Cluster(nodes=1, clock="real") as cluster:
        cluster.apply(POD)
        cluster.wait_for("pod/led", lambda pod: pod["status"]["phase"] == "Running")
        with pytest.raises(TimeoutError, match=r"within 50ms \(real time\)"):
            cluster.wait_for("pod/led", "delete", timeout=0.05)


def test_fault_moves_pods_and_heal_restores_node(cluster: Kube32) -> None:
    (pod,) = cluster.apply(POD)
    lost = pod["spec"]["nodeName"]
    cluster.wait_for("pod/led", "condition=Ready")
    cluster.fault(lost)
    cluster.wait_for(f"node/{lost}", "condition=Ready=Unknown")
    cluster.wait_for("pod/led", lambda pod: pod["spec"]["nodeName"] != lost and pod["status"]["phase"] == "Running")
    cluster.heal("nodes", labels=f"kubernetes.io/hostname={lost}")
    cluster.wait_for(f"node/{lost}", "condition=Ready")


def test_apply_accepts_text_paths_and_dicts(cluster: Kube32, tmp_path: Path) -> None:
    text = "apiVersion: v1\nkind: ConfigMap\nmetadata: {{name: {0}}}\ndata: {{key: value}}\n"
    file = tmp_path / "one.yaml"
    file.write_text(text.format("c"))
    cluster.apply(text.format("a") + "---\n" + text.format("b"))
    cluster.apply(file)
    cluster.apply([str(tmp_path), {"apiVersion": "v1", "kind": "List", "items": [POD]}])
    assert {"a", "b", "c"} <= {obj["metadata"]["name"] for obj in cluster.list("cm")}
    assert cluster.get("pod/led")["spec"]["nodeName"]


def test_unknown_fields_are_rejected(cluster: Kube32) -> None:
    with pytest.raises(ApiError, match="field not declared in schema"):
        cluster.apply({**POD, "spec": {**POD["spec"], "colour": "red"}})
    with pytest.raises(ApiError, match=r'unknown field "spec.colour"'):
        cluster.create({**POD, "spec": {**POD["spec"], "colour": "red"}})
    assert cluster.list("pods") == []
    with pytest.raises(ApiError, match=r'unknown field "spec.unschedulabel"'):
        cluster.patch("node/esp32-node-01", {"metadata": {"labels": {"a": "b"}}, "spec": {"unschedulabel": True}})
    assert cluster.list("nodes", labels="a=b") == []


def test_create_rejects_unknown_field_of_custom_resource(cluster: Kube32) -> None:
    schema = object_schema(spec=object_schema(color={"type": "string"}))
    cluster.apply(definition_manifest("widgets", "Widget", version(schema=schema)))
    with pytest.raises(ApiError, match=r'unknown field "spec.colour"'):
        cluster.create(custom_object("one", spec={"colour": "red"}))
    with pytest.raises(ApiError, match=r'unknown field "metadata.lables"'):
        cluster.create(custom_object("one", metadata={"lables": {"a": "b"}}))
    assert cluster.list("widgets") == []


class Color(Enum):
    RED = "red"


@pytest.mark.parametrize("method", ["create", "apply"])
def test_date_and_enum_are_sent_as_json(cluster: Kube32, method: str) -> None:
    spec = {"holderIdentity": Color.RED, "renewTime": datetime(2026, 1, 2, 3, 4, 5, 6, tzinfo=UTC)}
    lease = {"apiVersion": "coordination.k8s.io/v1", "kind": "Lease", "metadata": {"name": "one"}, "spec": spec}
    getattr(cluster, method)(lease)
    assert cluster.get("lease/one")["spec"] == {"holderIdentity": "red", "renewTime": "2026-01-02T03:04:05.000006Z"}


@pytest.mark.parametrize("method", ["create", "apply"])
def test_date_and_enum_of_custom_resource_are_sent_as_json(cluster: Kube32, method: str) -> None:
    schema = object_schema(spec=object_schema(color={"type": "string"}, due={"type": "string", "format": "date-time"}))
    cluster.apply(definition_manifest("widgets", "Widget", version(schema=schema)))
    getattr(cluster, method)(custom_object("one", spec={"color": Color.RED, "due": datetime(2026, 1, 2, tzinfo=UTC)}))
    assert cluster.get("widget/one")["spec"] == {"color": "red", "due": "2026-01-02T00:00:00+00:00"}


def test_create_accepts_preserved_fields_of_custom_resource_that_was_read_back(cluster: Kube32) -> None:
    cluster.apply(definition_manifest("widgets", "Widget", version(schema=object_schema(spec=ANY_OBJECT_SCHEMA))))
    stored = cluster.create(custom_object("one", spec={"colour": "red"}))
    stored["metadata"] |= {"name": "two", "resourceVersion": ""}
    assert cluster.create(stored)["spec"] == {"colour": "red"}


def test_custom_resource_can_be_applied_with_its_crd(cluster: Kube32) -> None:
    crd = {"apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition", **definition("widgets")}
    version_name, group = crd["spec"]["versions"][0]["name"], crd["spec"]["group"]
    custom = {
        "apiVersion": f"{group}/{version_name}",
        "kind": crd["spec"]["names"]["kind"],
        "metadata": {"name": "one"},
    }
    cluster.apply([crd, custom])
    assert cluster.get("widget/one") == cluster.get(f"widgets.{group}/one")
    cluster.delete("widget/one")
    cluster.wait_for("widgets", "delete")
    name = cluster.create({**custom, "metadata": {"generateName": "some-"}})["metadata"]["name"]
    assert name.startswith("some-")


def test_events_can_be_filtered_by_object(cluster: Kube32) -> None:
    cluster.apply([POD, WEB])
    cluster.advance(5)
    assert [event["reason"] for event in cluster.events("pod/led")] == ["Scheduled", "Pulled", "Created", "Started"]
    assert cluster.events("pod/led", namespace="kube-system") == []
    assert {event["involvedObject"]["kind"] for event in cluster.events()} == {"Pod", "Deployment", "Node"}
    assert [event["reason"] for event in cluster.events("node/esp32-node-01", namespace=None)] == ["Starting"]


def test_client_is_synchronous(cluster: Kube32) -> None:
    created = BlockingClient(cluster).create(PODS, "default", POD)
    assert BlockingClient(cluster).get(PODS, "default", "led")["metadata"]["uid"] == created["metadata"]["uid"]
    assert len(BlockingClient(cluster).list(PODS).items) == 1


async def test_sync_api_works_inside_running_event_loop() -> None:
    with Cluster(clock="virtual", nodes=1) as cluster:
        cluster.apply(POD)
        assert cluster.wait_for("pod/led", "condition=Ready")[0]["metadata"]["name"] == "led"
        results = await asyncio.gather(cluster.aio.get("pod/led"), cluster.aio.list("nodes"))
        assert results[0]["spec"]["nodeName"] == results[1][0]["metadata"]["name"]


async def test_cancelling_wait_stops_its_task() -> None:
    with Cluster(nodes=0, controllers="none") as cluster:
        waiting = asyncio.create_task(cluster.aio.wait_for("pod/led", "create"))
        await cluster.aio.list("pods")
        waiting.cancel()
        with pytest.raises(asyncio.CancelledError):
            await waiting

        async def is_waiting() -> bool:
            return any("ClusterOperations.wait_for" in repr(task) for task in asyncio.all_tasks())

        until(lambda: not run_in_cluster(cluster, is_waiting()), "the wait task has stopped")


async def test_wait_for_paces_virtual_time_for_external_client() -> None:
    """A slow external operator can react before the virtual timeout expires."""
    with Cluster(clock="virtual", nodes=1) as cluster:

        async def operate() -> None:
            async with (
                HttpClient(read_access([Path(cluster.kubeconfig)])) as client,
                client.watch(PODS, "default") as events,
            ):
                async for event in events:
                    if event.object.get("status", {}).get("phase") == "Running":
                        for _ in range(20):
                            await client.list(PODS, "default")
                        patch = {"metadata": {"annotations": {"seen": "true"}}}
                        await client.patch(PODS, "default", "led", patch)
                        return

        operator = asyncio.create_task(operate())
        await cluster.aio.wait_for_watch("pods", timeout=WAIT_TIMEOUT)
        await cluster.aio.apply(POD)
        await cluster.aio.wait_for("pod/led", "jsonpath={.metadata.annotations.seen}=true")
        await operator
    with pytest.raises(RuntimeError, match="this cluster is closed"):
        cluster.list("pods")


def test_wait_for_predicate_may_access_missing_keys(cluster: Kube32) -> None:
    """A KeyError counts as "not yet" and is reported on timeout."""
    cluster.apply(WEB)
    cluster.wait_for("deployment/web", lambda web: web["status"]["readyReplicas"] == 2)
    with pytest.raises(TimeoutError, match="last seen: KeyError: 'colour'; status is"):
        cluster.wait_for("deployment/web", lambda web: web["status"]["colour"] == "red", timeout=1)


def describe_timeout(cluster: Kube32, reference: str, condition: str, timeout: str) -> pytest.LineMatcher:
    with pytest.raises(TimeoutError) as caught:
        cluster.wait_for(reference, condition, timeout=timeout)
    return pytest.LineMatcher(str(caught.value).splitlines())


def test_timeout_describes_the_first_objects_that_miss_the_condition(cluster: Kube32) -> None:
    cluster.apply([POD, *(objects.sized_pod(name, "1Gi") for name in "abcd")])
    message = describe_timeout(cluster, "pods", "condition=Ready", "15s")
    expected = [
        "pods in default: condition=Ready was not met within 15s (simulated time, now 2026-01-01T00:00:15Z; *",
        "  last seen: a: condition not found; existing conditions: PodScheduled",
        "  status: phase Pending, qosClass Burstable",
        "  conditions:",
        "    PodScheduled=False (Unschedulable: 0/2 nodes are available: *)",
        "  pods that are not ready or have restarted, in namespace default:",
        "    pod a: Pending: 0/2 nodes are available: *",
        "  events:",
        "    * Warning FailedScheduling pod/a: * (x?)",
        "  last seen: b: *",
    ]
    message.fnmatch_lines(expected, consecutive=True)
    assert message.lines[-2] == "  and 1 more"
    assert message.lines[-1].startswith("  hint: the nodes are ESP32 microcontrollers")


def test_deployment_timeout_describes_only_the_pods_of_its_replica_sets() -> None:
    with Cluster(profile="kubernetes", nodes=1, clock="virtual") as cluster:
        cluster.set_behavior(exit_code=1, log="boom\n", ready_after="1h")
        cluster.apply([WEB, objects.named_pod("web")])
        message = describe_timeout(cluster, "deployment/web", "rollout", "20s")
    message.fnmatch_lines(["* web-*CrashLoopBackOff*", "      | boom", "* BackOff pod/web-*", "    and * earlier"])
    message.no_re_match_line(r".*(pod/| )web[:,]")


def test_kubeconfig_is_temporary_unless_path_is_given(tmp_path: Path) -> None:
    with Cluster(nodes=0) as cluster:
        path = Path(cluster.kubeconfig)
        assert read_access([path]).server == cluster.url
    assert not path.parent.exists()
    with Cluster(nodes=0, kubeconfig=tmp_path / "mine") as cluster:
        assert cluster.kubeconfig == str(tmp_path / "mine")
        assert read_access([tmp_path / "mine"]).server == cluster.url


def test_sqlite_store_restores_objects_and_virtual_time(tmp_path: Path) -> None:
    options = ServeOptions(port=0, nodes=0, clock="virtual", store=f"sqlite:{tmp_path / 'store'}")
    with Cluster(options) as cluster:
        cluster.apply({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "kept"}})
        cluster.advance("100s")
    with Cluster(options) as cluster:
        assert cluster.get("configmap/kept")["metadata"]["name"] == "kept"
        assert cluster.now == datetime(2026, 1, 1, 0, 1, 40, tzinfo=UTC)


async def test_sync_api_works_with_tls_and_rbac() -> None:
    """The kubeconfig has admin credentials, and in-process calls bypass authorization."""
    with Cluster(nodes=1, clock="virtual", tls_self_signed=True, authorization_mode="RBAC") as cluster:
        await cluster.aio.apply(POD)
        await cluster.aio.wait_for("pod/led", "condition=Ready")
        access = read_access([Path(cluster.kubeconfig)])
        assert access.server.startswith("https://")
        async with HttpClient(access) as client:
            assert (await client.get(PODS, "default", "led"))["status"]["phase"] == "Running"
        with pytest.raises(ApiError, match="Unauthorized"):
            async with HttpClient(replace(access, token="another")) as client:
                await client.get(PODS, "default", "led")


@pytest.mark.slow
def test_unclosed_cluster_is_cleaned_up_at_interpreter_exit(tmp_path: Path) -> None:
    program = "from kube32_sim import Cluster\nprint(Cluster(clock='virtual').__enter__().kubeconfig)"
    command = [sys.executable, "-W", "error", "-c", program]
    environment = command_environment(TMPDIR=str(tmp_path))
    result = subprocess.run(command, check=True, capture_output=True, text=True, env=environment, timeout=WAIT_TIMEOUT)
    assert result.stdout.startswith(str(tmp_path))
    assert (result.stderr, list(tmp_path.iterdir())) == ("", [])


def test_exit_releases_port_and_thread() -> None:
    before, ports = loop_threads(), []

    def fail(cluster: Kube32) -> None:
        ports.append(cluster.port)
        raise KeyError("mine")

    with pytest.raises(KeyError, match="mine"), Cluster(nodes=0) as cluster:
        fail(cluster)
    with socket.socket() as probe, pytest.raises(ConnectionRefusedError):
        probe.connect(("127.0.0.1", ports[0]))
    assert loop_threads() == before
    cluster.close()  # Closing again is a no-op.


def test_failed_start_leaves_no_thread() -> None:
    before = loop_threads()
    with socket.create_server(("127.0.0.1", 0)) as taken, pytest.raises(OSError, match="address already in use"):
        Cluster(port=taken.getsockname()[1]).__enter__()
    assert loop_threads() == before
    with pytest.raises(OptionError, match='invalid value "-1" for --nodes'):
        Cluster(ServeOptions(nodes=-1))


def test_clusters_share_one_thread() -> None:
    with Cluster(nodes=0) as first, Cluster(nodes=0) as other:
        assert first.port != other.port
        assert len(loop_threads()) == 1


def test_blocking_call_from_cluster_loop_raises(cluster: Kube32) -> None:
    with pytest.raises(RuntimeError, match=r"own event loop.* wait_for .* may only read its argument"):
        cluster.wait_for("node/esp32-node-01", lambda node: cluster.list("pods"))


@pytest.mark.skipif(not hasattr(os, "fork"), reason="os.fork is not available")
@pytest.mark.filterwarnings("ignore:This process:DeprecationWarning")
def test_forked_process_starts_its_own_loop_thread(cluster: Kube32) -> None:
    child = os.fork()
    if child == 0:
        code = 1
        try:
            with Cluster(nodes=1, clock="virtual") as other:
                code = 0 if len(other.list("nodes")) == 1 else 2
        finally:
            os._exit(code)
    assert os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]) == 0
    assert len(cluster.list("nodes")) == 2


def list_frames(error: BaseException) -> list[str]:
    return [frame.name for frame in traceback.extract_tb(error.__traceback__)]


@pytest.mark.parametrize("kind", [ValueError, AssertionError, RuntimeError])
def test_error_in_a_predicate_keeps_its_traceback(cluster: Kube32, kind: type[Exception]) -> None:
    def is_broken(_: object) -> bool:
        raise kind("oops")

    with pytest.raises(kind, match=r"^oops$") as caught:
        cluster.wait_for("namespace/default", is_broken)
    assert list_frames(caught.value)[-1] == "is_broken"
    cluster.advance("5s")
    assert cluster.now == datetime(2026, 1, 1, 0, 0, 5, tzinfo=UTC)


def test_predicate_that_expects_a_model_keeps_its_traceback(cluster: Kube32) -> None:
    with pytest.raises(AttributeError, match="the function gets a dict") as caught:
        cluster.wait_for("namespace/default", lambda namespace: namespace.status)
    assert list_frames(caught.value)[-1] == "<lambda>"


def test_timeout_says_where_a_predicate_failed_or_that_it_returned_nothing(cluster: Kube32) -> None:
    with pytest.raises(TimeoutError, match=r"KeyError: 'phaze';.*\n  raised at: .*test_blocking_cluster\.py:\d+"):
        cluster.wait_for("namespace/default", lambda namespace: namespace["status"]["phaze"], timeout=0)
    with pytest.raises(TimeoutError, match="the function returned None"):
        cluster.wait_for("namespace/default", lambda namespace: None, timeout=0)


def test_predicate_whose_result_is_always_true_is_rejected(cluster: Kube32) -> None:
    async def is_gone(namespace: object) -> bool:
        return False

    with pytest.raises(TypeError, match="is_gone must be a plain function"):
        cluster.wait_for("namespace/default", is_gone)
    with pytest.raises(TypeError, match=r"returned an iterator; wrap it in any\(\)"):
        cluster.wait_for("namespace/default", lambda namespace: (key == "gone" for key in namespace))


def test_bug_in_the_store_keeps_its_traceback(cluster: Kube32, monkeypatch: pytest.MonkeyPatch) -> None:
    def get_with_bug(*_: object) -> None:
        raise TypeError("oops")

    with monkeypatch.context() as patch:
        patch.setattr(type(get_engine(cluster).registry.store), "get", get_with_bug)
        with pytest.raises(TypeError, match=r"^oops$") as caught:
            asyncio.run(cluster.aio.get("namespace/default"))
    assert list_frames(caught.value)[-1] == "get_with_bug"


def test_timeout_for_an_unreachable_node_says_what_is_due_and_suggests_unknown(cluster: Kube32) -> None:
    cluster.fault("node/esp32-node-02", "partitioned", "5m")
    message = describe_timeout(cluster, "node/esp32-node-02", "condition=Ready=False", "1m")
    message.fnmatch_lines(["*for an unreachable node, use condition=Ready=Unknown", "  due next:", "* NodeNotReady *"])


def test_deletion_skips_the_grace_period_only_on_request(cluster: Kube32) -> None:
    cluster.wait_for(cluster.apply(objects.with_metadata(POD, finalizers=["example.com/hold"])), "condition=Ready")
    cluster.fault(cluster.get("pod/led")["spec"]["nodeName"])  # Its kubelet would finish the deletion.
    cluster.delete("pod/led")
    cluster.assert_object("pod/led", {"metadata": {"deletionGracePeriodSeconds": 30}})
    cluster.delete("pod/led", grace_period=0)
    cluster.assert_object("pod/led", {"metadata": {"deletionGracePeriodSeconds": 0}})
    describe_timeout(cluster, "pod/led", "delete", "0s").fnmatch_lines(["*terminating*; finalizers: example.com/hold"])


def test_warning_of_the_server_is_logged_and_kept(cluster: Kube32, caplog: pytest.LogCaptureFixture) -> None:
    cluster.apply(objects.sized_pod("big", "1Gi"))
    assert caplog.messages[0].startswith("pod/big: the nodes are ESP32 microcontrollers")
    assert get_engine(cluster).history.log_requests().pop_warnings() == caplog.messages


def test_wait_with_a_function_does_not_advise_a_longer_timeout_for_a_failed_job(cluster: Kube32) -> None:
    template = objects.pod_template("task", restartPolicy="Never", containers=[objects.container(command=["false"])])
    cluster.apply(objects.with_kind("Job", objects.job("task", template, backoffLimit=0)))
    with pytest.raises(TimeoutError, match="hint: job/task has finished as Failed") as caught:
        cluster.wait_for("job/task", lambda job: job["status"].get("succeeded"))
    assert "wait longer" not in str(caught.value)


def test_deployment_timeout_lists_unscheduled_pods() -> None:
    with Cluster(profile="kubernetes", nodes=0, clock="virtual") as cluster:
        cluster.apply(WEB)
        with pytest.raises(TimeoutError, match=r"web-\w+-\w{5}\b.*Pending"):
            cluster.wait_for("deployment/web", "condition=Available", timeout=1)


def test_closed_cluster_is_freed() -> None:
    # In this process, another test's cluster can keep the shared event loop alive, with its canceled timers.
    script = """
import gc, weakref
from kube32_sim import Cluster
from tests.support.handles import get_engine

with Cluster(nodes=0) as cluster:
    engine = weakref.ref(get_engine(cluster))
del cluster
gc.collect()
print(engine())
"""
    result = run_python("-c", script)
    assert result.stdout == "None\n", result.stderr


def test_apply_warns_only_about_an_object_that_is_being_deleted(
    cluster: Kube32, caplog: pytest.LogCaptureFixture
) -> None:
    cluster.apply(POD)
    cluster.wait_for("pod/led", "condition=Ready")
    cluster.apply(POD)
    assert "being deleted" not in caplog.text

    cluster.delete("pod/led")
    cluster.apply(POD)
    assert "pod/led: the object is being deleted" in caplog.text


@pytest.mark.parametrize(
    ("fault", "explanation"),
    [(None, "node esp32-node-01 starts the pod at its next poll"), ("stopped", "has not reported the pod's status")],
)
def test_new_pod_is_said_to_start_soon_only_on_a_healthy_board(
    cluster: Kube32, fault: str | None, explanation: str
) -> None:
    if fault:
        cluster.fault("esp32-node-01", fault)
    cluster.apply({**POD, "spec": {**POD["spec"], "nodeName": "esp32-node-01"}})
    with pytest.raises(TimeoutError, match=explanation):
        cluster.wait_for("pod/led", "condition=Ready", timeout="100ms")
