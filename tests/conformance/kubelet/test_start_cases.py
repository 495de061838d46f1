"""Test the field cases about the start of a pod, in the kubelet, in previews and in explanations."""

import pytest
import yaml

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.cli import main
from kube32_sim.client import CONFIG_MAPS
from kube32_sim.testing import Kube32
from tests.conformance.field_cases.helpers import apply_case, find_case, list_running
from tests.support.handles import BlockingClient
from tests.support.pod_cluster import running_pod_cluster
from tests.support.scripts import execute

PAYLOAD = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "payload"}, "data": {"PAYLOAD": "x" * 200_000}}


def get_container(cluster: Kube32, name: str) -> JsonObject:
    (status,) = cluster.get(f"pod/{name}")["status"]["containerStatuses"]
    return status


def list_warnings(cluster: Kube32) -> list[str]:
    return [f"{event['reason']}: {event['message']}" for event in cluster.list("events", fields="type=Warning")]


def test_status_has_the_complete_image_name_once_the_container_exists(cluster: Kube32) -> None:
    cluster.apply(find_case("status-repeats-image-name"))
    cluster.advance(0.1)
    assert get_container(cluster, "web")["image"] == "nginx:1.27"
    cluster.advance(3)
    status = get_container(cluster, "web")
    assert status["image"] == "docker.io/library/nginx:1.27"
    assert status["imageID"].startswith("docker.io/library/nginx@sha256:")


async def test_mounted_config_map_changes_at_the_next_sync() -> None:
    settings, pod = yaml.safe_load_all(find_case("volumes-update-at-once").read_text())
    async with running_pod_cluster() as pods:
        await pods.client.create(CONFIG_MAPS, "default", settings)
        await pods.create(**pod["spec"])
        await pods.advance(5)
        await pods.client.patch(CONFIG_MAPS, "default", "settings", {"data": {"mode": "new"}})
        for seconds, expected in ((1, "old"), (53, "old"), (31, "new")):
            await pods.advance(seconds)
            assert (await execute(pods, "cat /etc/app/mode")).output == expected


@pytest.mark.parametrize(
    ("case", "name", "reason", "cause"),
    [
        ("tiny-memory-limit-runs", "web", "ContainerCreating", "memory limit too low"),
        ("impossible-mounts-succeed", "task", "StartError", "not a directory"),
        ("impossible-environment-runs", "task", "Error", "argument list too long"),
    ],
)
def test_impossible_start_fails_and_is_explained(
    cluster, capsys, case: str, name: str, reason: str, cause: str
) -> None:
    cluster.apply(PAYLOAD)
    assert main.run(["preview", "-f", str(find_case(case)), "--server", cluster.url]) == 1
    assert cause in "".join(capsys.readouterr())
    apply_case(cluster, case)
    (state,) = get_container(cluster, name)["state"].values()
    assert state["reason"] == reason
    main.run(["why", f"pod/{name}", "--server", cluster.url])
    assert cause in capsys.readouterr().out
    with pytest.raises(TimeoutError, match=cause):
        cluster.wait_for(f"pod/{name}", "condition=Ready", timeout=1)


def test_behavior_holds_up_the_creation_of_a_container(cluster: Kube32) -> None:
    apply_case(cluster, "start-cannot-be-held-up")
    cluster.advance(15)
    message = "the container name is reserved"
    assert cluster.get("pod/task")["status"]["phase"] == "Pending"
    assert get_container(cluster, "task")["state"] == {
        "waiting": {"reason": "CreateContainerError", "message": message}
    }
    assert list_warnings(cluster) == [f"Failed: Error: {message}"]
    cluster.advance(2)
    assert cluster.get("pod/task")["status"]["phase"] == "Succeeded"
    assert get_container(cluster, "task")["restartCount"] == 0


def test_assumed_host_path_is_named(cluster: Kube32, capsys) -> None:
    assumption = "the node has a socket file at the hostPath /var/run/docker.sock"
    assert (
        main.run(["preview", "-f", str(find_case("node-is-assumed-to-have-everything")), "--server", cluster.url]) == 0
    )
    assert assumption in capsys.readouterr().err
    apply_case(cluster, "node-is-assumed-to-have-everything")
    (warning,) = list_warnings(cluster)
    assert warning.startswith(f"NotSimulated: Container main: its start assumes that {assumption};")
    main.run(["why", "pod/builder", "--server", cluster.url])
    assert assumption in capsys.readouterr().out


def list_notices(cluster: Kube32) -> list[str]:
    return [event["message"] for event in cluster.list("events", fields="reason=NotSimulated")]


def test_pod_that_starts_without_its_secret_names_it(cluster: Kube32, capsys) -> None:
    assert (
        main.run(["preview", "-f", str(find_case("missing-secret-is-silently-assumed")), "--server", cluster.url]) == 0
    )
    assert 'the missing Secret "databse"' in capsys.readouterr().err
    cluster.apply(find_case("missing-secret-is-silently-assumed"))
    cluster.advance(5)
    assert get_container(cluster, "web")["ready"]
    (notice,) = list_notices(cluster)
    assert 'the missing Secret "databse"' in notice


def test_pod_that_waits_for_a_program_says_how_to_let_it_start(cluster: Kube32, capsys) -> None:
    cluster.apply(find_case("generated-object-never-appears"))
    cluster.advance(5)
    assert not get_container(cluster, "agent")["ready"]
    (notice,) = list_notices(cluster)
    assert 'ConfigMap "bundle", which pod default/publisher may create' in notice
    assert "supply it yourself" in notice
    main.run(["why", "pod/agent", "--server", cluster.url])
    assert capsys.readouterr().out.count(notice.removeprefix("Container main: ")) == 1
    BlockingClient(cluster).create(CONFIG_MAPS, "default", {"metadata": {"name": "bundle"}})
    cluster.advance(5)
    assert get_container(cluster, "agent")["ready"]


def test_events_are_short_and_leave_the_remedy_to_why(cluster: Kube32, capsys) -> None:
    cluster.apply(find_case("warnings-bury-failures"))
    cluster.advance(5)
    notices = list_notices(cluster)
    assert sorted(notice.split()[1] for notice in notices) == ["first:", "second:", "third:"]
    assert len("".join(notices)) <= 500
    main.run(["why", "pod/agent", "--server", cluster.url])
    assert "use a ContainerBehavior" in capsys.readouterr().out


def test_pod_runs_on_node_that_advertises_its_extended_resource(cluster: Kube32) -> None:
    gpu = {"example.com/gpu": "1"}
    cluster.patch("node/linux-1", {"status": {"capacity": gpu, "allocatable": gpu}}, subresource="status")
    apply_case(cluster, "extended-resource")
    assert list_running(cluster) == {"trainer": "linux-1"}


def test_pod_beyond_the_attachment_limit_waits_for_a_detachment(cluster: Kube32) -> None:
    apply_case(cluster, "volume-attachment-limit")
    assert list_running(cluster) == {"first": "linux-0"}
    assert "1 node(s) exceed max volume count" in cluster.get("pod/second")["status"]["conditions"][0]["message"]
    cluster.delete("pod/first")
    cluster.advance(5)
    assert list_running(cluster) == {"second": "linux-0"}


def test_replicas_run_while_devices_are_free(cluster: Kube32) -> None:
    apply_case(cluster, "dynamic-resource-allocation")
    assert len(cluster.list("resourceclaims")) == 3
    running = list_running(cluster)
    assert list(running.values()) == ["linux-1", "linux-1"]
    [pending] = cluster.list("pods", fields="status.phase=Pending")
    assert "2 cannot allocate all claims" in pending["status"]["conditions"][0]["message"]

    cluster.delete(f"pod/{min(running)}")
    cluster.advance(60)
    assert pending["metadata"]["name"] in list_running(cluster)
    assert len(cluster.list("resourceclaims")) == 3
