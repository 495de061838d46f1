"""Test that a client from import reaches each test's cluster."""

import threading
import time
from contextlib import closing
from http.client import HTTPConnection
from pathlib import Path
from queue import Queue

import pytest
from kubernetes import client, config
from urllib3.exceptions import MaxRetryError

from kube32_sim.testing import Kube32

config.load_kube_config()
core = client.CoreV1Api()
names: Queue[str] = Queue()
errors: Queue[Exception] = Queue()


def save(name: str) -> None:
    core.create_namespaced_config_map("default", {"metadata": {"name": name}})


def list_saved(cluster: Kube32) -> list[str]:
    return [request.name for request in cluster.requests("create", "configmaps")]


def test_request_without_a_cluster_names_the_fixture() -> None:
    with pytest.raises(MaxRetryError, match="add the kube32 fixture"):
        save("lost")


@pytest.mark.parametrize("name", ["first", "second"])
def test_client_reaches_each_cluster(kube32: Kube32, name: str) -> None:
    save(name)
    assert list_saved(kube32) == [name]


def test_client_reaches_the_sessions_cluster(kube32_session: Kube32) -> None:
    save("shared")
    assert list_saved(kube32_session) == ["shared"]


def test_pooled_connection_does_not_stay_with_the_session(kube32: Kube32) -> None:
    save("own")
    assert list_saved(kube32) == ["own"]


@pytest.mark.usefixtures("kube32")
def test_leaves_a_thread() -> None:
    def save_later() -> None:
        try:
            save(names.get())
        except Exception as error:
            errors.put(error)

    threading.Thread(target=save_later, daemon=True).start()


def test_leftover_thread_is_refused(kube32: Kube32) -> None:
    names.put("late")
    assert "test_leaves_a_thread left it running" in str(errors.get(timeout=60))
    assert list_saved(kube32) == []


def test_clock_skips_for_a_function(kube32: Kube32) -> None:
    def save_hourly() -> None:
        for hour in range(3):
            save(f"hour-{hour}")
            time.sleep(3600)

    kube32.start(save_hourly)
    kube32.advance("90m")
    assert list_saved(kube32) == ["hour-0", "hour-1"]


def test_idle_connection_outlasts_an_hourly_sleep(kube32: Kube32) -> None:
    with closing(HTTPConnection("127.0.0.1", kube32.port)) as connection:
        for _ in range(2):
            connection.request("GET", "/healthz")
            assert connection.getresponse().read() == b"ok"
            kube32.advance("1h5s")


def test_clock_skips_for_a_script(kube32: Kube32) -> None:
    code = "import time; from kubernetes import client, config; config.load_kube_config(); core = client.CoreV1Api()"
    script = Path(kube32.kubeconfig).with_name("poll.py")
    script.write_text(f"{code}\nwhile True: core.list_node(); time.sleep(3600)", encoding="utf-8")
    kube32.start(script)
    kube32.advance("90m")
    assert len(kube32.requests("list", "nodes")) == 2
