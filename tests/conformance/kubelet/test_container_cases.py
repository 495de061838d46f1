"""Test the field cases about running containers, with the options that `serve --profile kubernetes` has."""

from urllib.request import urlopen

import pytest

from kube32_sim.cli import main
from kube32_sim.client import PODS
from kube32_sim.cluster.engine import Engine
from kube32_sim.testing import Kube32
from tests.conformance.field_cases.helpers import apply_case, find_case
from tests.support.snapshots import load_files


def list_exit_codes(cluster: Kube32, name: str) -> list[int | None]:
    statuses = cluster.get(f"pod/{name}")["status"]["containerStatuses"]
    return [status["state"].get("terminated", {}).get("exitCode") for status in statuses]


def is_ready(cluster: Kube32, name: str) -> bool:
    (status,) = cluster.get(f"pod/{name}")["status"]["containerStatuses"]
    return status["ready"] and not status["restartCount"]


def list_notices(cluster: Kube32, name: str) -> list[str]:
    return [
        event["message"] for event in cluster.list("events", fields=f"reason=NotSimulated,involvedObject.name={name}")
    ]


def test_log_keeps_bytes_that_are_not_utf_8(cluster: Kube32) -> None:
    apply_case(cluster, "log-bytes-are-replaced")
    with urlopen(f"{cluster.url}/api/v1/namespaces/default/pods/latin/log") as response:
        assert response.read() == b"caf\xe9\n"


def test_script_continues_after_its_trap(cluster: Kube32) -> None:
    apply_case(cluster, "script-ends-after-trap")
    cluster.delete("pod/worker")
    cluster.advance(1)
    assert (list_exit_codes(cluster, "worker"), cluster.logs("worker")) == ([0], "saved\n")


def test_probe_does_not_fail_for_a_variable_that_the_image_may_set(cluster: Kube32) -> None:
    apply_case(cluster, "image-variables-are-empty")
    cluster.advance(60)
    assert is_ready(cluster, "db")
    (notice,) = list_notices(cluster, "db")
    assert "liveness probe" in notice
    assert "PGDATA" in notice


def test_image_may_have_files_in_tmp(cluster: Kube32) -> None:
    apply_case(cluster, "image-files-in-tmp")
    assert is_ready(cluster, "app")
    (notice,) = list_notices(cluster, "app")
    assert "/tmp/agent.jar" in notice


def test_claim_keeps_its_files_between_the_pods_of_a_job(cluster: Kube32) -> None:
    apply_case(cluster, "claim-forgets-files")
    cluster.wait_for("job/retry", "condition=Complete", timeout=45)
    assert sorted(cluster.logs(pod["metadata"]["name"]) for pod in cluster.list("pods")) == [
        "attempt 1\n",
        "attempt 2\n",
    ]


def test_sigterm_interrupts_neither_process_1_nor_a_foreground_command(cluster: Kube32) -> None:
    apply_case(cluster, "sigterm-interrupts-sleep")
    cluster.delete("pod/worker")
    cluster.advance(4)
    assert list_exit_codes(cluster, "worker") == [None, None]
    cluster.advance(1)
    assert (list_exit_codes(cluster, "worker"), cluster.logs("worker", container="trap")) == ([137, 137], "")


def test_user_cannot_read_or_change_the_files_of_root(cluster: Kube32) -> None:
    apply_case(cluster, "permissions-ignored")
    assert list_exit_codes(cluster, "nonroot") == [1, 1]
    assert "Operation not permitted" in cluster.logs("nonroot", container="chown")
    assert "Permission denied" in cluster.logs("nonroot", container="read")


def test_stock_images_have_only_their_own_shells_and_directories(cluster: Kube32) -> None:
    apply_case(cluster, "stock-image-is-unknown")
    assert list_exit_codes(cluster, "stock") == [128, 1, 127]
    assert not list_notices(cluster, "stock")


def test_probe_sees_a_file_in_the_root_directory(cluster: Kube32) -> None:
    apply_case(cluster, "skipped-commands-are-invisible")
    assert not is_ready(cluster, "slow")
    cluster.advance(70)
    assert is_ready(cluster, "slow")
    assert not list_notices(cluster, "slow")


def test_event_and_why_say_once_that_an_init_container_is_not_run(
    cluster: Kube32, capsys: pytest.CaptureFixture[str]
) -> None:
    apply_case(cluster, "skipped-commands-are-invisible")
    (notice,) = list_notices(cluster, "setup")
    assert notice.startswith('Container check: its command is not run: the program "df"')
    assert main.run(["why", "pod/setup", "--server", cluster.url]) == 0
    assert capsys.readouterr().out.count(notice) == 1


def test_metrics_api_reports_nodes_and_pods(cluster: Kube32) -> None:
    apply_case(cluster, "kubectl-top")
    assert len(cluster.list("nodes.metrics.k8s.io")) == 2
    (metrics,) = cluster.list("pods.metrics.k8s.io")
    assert metrics["containers"] == [{"name": "main", "usage": {"cpu": "1000000n", "memory": "32768Ki"}}]


async def test_running_job_of_a_real_cluster_keeps_running_after_the_load() -> None:
    async with Engine(profile="kubernetes", clock="virtual") as cluster:
        await load_files(cluster, str(find_case("snapshot-finishes-jobs")))
        await cluster.advance(60)
        assert [item["status"]["phase"] for item in (await cluster.client.list(PODS)).items] == ["Running"]


def test_container_status_shows_a_resize_and_a_new_image(cluster: Kube32) -> None:
    apply_case(cluster, "container-status-after-update")
    resources = {"requests": {"cpu": "200m"}}
    (container,) = cluster.get("pod/app")["spec"]["containers"]
    container["resources"] = resources
    cluster.patch("pod/app", {"spec": {"containers": [container]}}, subresource="resize")
    container["image"] = "registry.example/app:2"
    cluster.patch("pod/app", {"spec": {"containers": [container]}})
    cluster.advance(3)
    (status,) = cluster.get("pod/app")["status"]["containerStatuses"]
    assert status["resources"] == resources
    assert status["restartCount"] == 1
