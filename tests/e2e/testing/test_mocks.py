"""Run a cluster beside each mock that the testing guide lists, in a test and in an autouse fixture."""

import pytest

from tests.support.plugin import Suite

# Each of these is a context manager. If it gives a mock, the cluster must never call that.
MOCKS = {
    "time.sleep": 'patch("time.sleep", side_effect=KeyboardInterrupt)',
    "asyncio.sleep": 'patch("asyncio.sleep")',
    "asyncio.sleep-cancels": 'patch("asyncio.sleep", side_effect=asyncio.CancelledError)',
    "time.time": 'patch("time.time", return_value=5)',
    "time.time-list": 'patch("time.time", side_effect=[0, 400])',
    "time.monotonic": 'patch("time.monotonic", return_value=5)',
    "time.monotonic-steps": 'patch("time.monotonic", side_effect=itertools.count(0, 4000))',
    "freezegun": 'importlib.import_module("freezegun").freeze_time("2031-05-06")',
    "time-machine": 'importlib.import_module("time_machine").travel(1935792000, tick=False)',
}
CONFTEST = """
import asyncio, contextlib, importlib, itertools, pytest
from unittest.mock import Mock, patch

@contextlib.contextmanager
def use_mock():
    with {mock} as mock:
        yield
    if isinstance(mock, Mock):
        mock.assert_not_called()

@pytest.fixture(autouse={is_autouse})
def mock_around_cluster():
    with use_mock():
        yield

@pytest.fixture
def mock_in_test():
    return contextlib.nullcontext if {is_autouse} else use_mock
"""
TESTS = """
import json
from http.client import HTTPConnection
from urllib.parse import urlsplit

POD = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "led"},
       "spec": {"containers": [{"name": "led", "image": "led:1"}]}}
PODS = "/api/v1/namespaces/default/pods"
UPGRADE = {"Connection": "Upgrade", "Upgrade": "websocket", "Sec-WebSocket-Version": "13",
           "Sec-WebSocket-Key": "AAAAAAAAAAAAAAAAAAAAAA=="}

def test_cluster(kube32, mock_in_test):
    def connect():
        return HTTPConnection(urlsplit(kube32.url).netloc, timeout=600)

    def get(connection, path, **headers):
        connection.request("GET", path, headers=headers)
        response = connection.getresponse()
        assert response.getheader("Date").endswith(" GMT")
        return response

    with mock_in_test():
        watch = get(connect(), PODS + "?watch=true")
        kube32.apply(POD)
        while json.loads(watch.readline())["object"]["status"]["phase"] != "Running":
            pass  # Only the clock's own ticking can start the pod.
        watch.close()

        connection = connect()
        for path, code in [(PODS, 200), (PODS + "/led/log", 200), (PODS + "/none", 404), ("/ui/", 200)]:
            response = get(connection, path)
            response.read()
            assert response.status == code
        assert get(connection, PODS + "?watch=true", **UPGRADE).status == 101
        connection.close()

        kube32.fault("esp32-node-02", "stopped")
        kube32.advance("1m")
        kube32.wait_for("node/esp32-node-02", "condition=Ready=Unknown", timeout=0)
        kube32.close()
"""
LATER_TEST = """
import sys, pytest
from unittest.mock import Mock

@pytest.fixture
def mock_around_cluster():
    pass

def test_no_module_has_kept_the_mock():
    modules = {name: vars(module) for name, module in sys.modules.items() if hasattr(module, "__dict__")}
    kept = [(name, key) for name in modules for key, value in modules[name].items() if isinstance(value, Mock)]
    assert kept == []
"""


@pytest.mark.sample(2)
@pytest.mark.parametrize("clock", ["ticking", "shared"])
@pytest.mark.parametrize("place", ["test", "fixture"])
@pytest.mark.parametrize("mock", MOCKS)
def test_mock_does_not_reach_the_cluster(suite: Suite, mock: str, place: str, clock: str) -> None:
    suite.write(
        conftest=CONFTEST.format(mock=MOCKS[mock], is_autouse=place == "fixture"), test_it=TESTS, test_later=LATER_TEST
    )
    suite.run(f"-okube32_clock={clock}", "--timeout=120").assert_outcomes(passed=2)
