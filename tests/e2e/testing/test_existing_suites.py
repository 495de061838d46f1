"""Run the plugin in suites that already have a proxy, gevent or mocks."""

import os
from importlib.util import find_spec

import pytest

from tests.support.plugin import Suite

CLOSED_PROXY = "http://127.0.0.1:1"
POD = """
POD = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "led"},
       "spec": {"containers": [{"name": "led", "image": "led:1"}]}}
"""
NAMELESS_THREADS = """
import threading, pytest

class Watcher(threading.Thread):
    def __init__(self, stop, pod_name):
        super().__init__(target=stop.wait)
        self._name = pod_name

@pytest.fixture
def watchers():
    stop = threading.Event()
    threads = [Watcher(stop, None), Watcher(stop, "led")]
    for thread in threads:
        thread.start()
    yield
    stop.set()
    for thread in threads:
        thread.join()

def test_threads_first(watchers, kube32):
    kube32.advance("1m")

def test_cluster_first(kube32, watchers):
    kube32.advance("1m")
"""


def test_thread_without_a_name_is_named_after_its_class(suite: Suite) -> None:
    suite.write(test_it=NAMELESS_THREADS)
    result = suite.run()
    result.assert_outcomes(passed=2)
    result.stdout.fnmatch_lines(["*the sleeps and timers of thread 'Watcher'*"])


@pytest.mark.slow
def test_thread_without_a_name_shares_the_clock(suite: Suite) -> None:
    suite.write(test_it=NAMELESS_THREADS)
    suite.run("-okube32_clock=shared").assert_outcomes(passed=2, warnings=0)


def test_mock_of_isfile_does_not_turn_settings_into_paths(suite: Suite) -> None:
    suite.write(
        test_it="""
        import pytest
        from unittest.mock import patch

        @pytest.fixture(autouse=True)
        def all_files_exist():
            with patch("os.path.isfile", return_value=True):
                yield

        def test_defaults(kube32):
            assert len(kube32.list("nodes")) == 2

        @pytest.mark.kube32(nodes="esp32-s3=3")
        def test_counts(kube32):
            assert len(kube32.list("nodes")) == 3
        """
    )
    suite.run().assert_outcomes(passed=2)


DATES = """
import pytest

@pytest.fixture(autouse=True)
def date():
    import freezegun, time_machine
    with {travel}:
        yield

def test_date(kube32):
    kube32.apply(POD)
    [pod] = kube32.wait_for("pod/led", "condition=Ready")
    assert pod["metadata"]["creationTimestamp"].startswith("2001-02-03") == {is_followed}
"""


@pytest.mark.sample(1)
@pytest.mark.parametrize(
    ("travel", "is_followed"),
    [
        ('freezegun.freeze_time("2001-02-03")', True),
        ("time_machine.travel(981201600)", True),
        ('freezegun.freeze_time("2001-02-03", ignore=["kube32_sim"])', False),
    ],
)
def test_cluster_takes_its_date_from_a_library_that_fakes_it(suite: Suite, travel: str, is_followed: bool) -> None:
    suite.write(test_it=POD + DATES.format(travel=travel, is_followed=is_followed))
    suite.run().assert_outcomes(passed=1)


PROXIED = """
import os, subprocess, sys
from kubernetes import client, config

def test_client(kube32):
    config.load_kube_config()
    assert client.CoreV1Api().list_node().items
    assert os.environ["no_proxy"] == os.environ["NO_PROXY"] == "corp.example,127.0.0.1"
"""
PROXIED_PROGRAM = """
def test_program_with_its_own_variables(kube32):
    program = f"import urllib.request; urllib.request.urlopen('{kube32.url}/version')"
    subprocess.run([sys.executable, "-c", program], env={"http_proxy": os.environ["http_proxy"]}, check=True)
"""


@pytest.fixture
def no_proxies(monkeypatch: pytest.MonkeyPatch, suite: Suite) -> None:
    """Remove the proxy variables, once `suite` has installed the programs that it needs."""
    for name in tuple(os.environ):
        if name.lower().endswith("_proxy"):
            monkeypatch.delenv(name)


@pytest.mark.sample(1)
@pytest.mark.usefixtures("no_proxies")
@pytest.mark.parametrize("option", ["-okube32_isolate=auto", "-okube32_isolate=true", "--kube32-cluster"])
def test_inherited_proxy_is_bypassed(suite: Suite, monkeypatch: pytest.MonkeyPatch, option: str) -> None:
    monkeypatch.setenv("http_proxy", CLOSED_PROXY)
    monkeypatch.setenv("NO_PROXY", "corp.example")
    suite.write(test_it=PROXIED + PROXIED_PROGRAM)
    suite.run(option).assert_outcomes(passed=2)


@pytest.mark.slow
@pytest.mark.usefixtures("no_proxies")
def test_without_isolation_a_proxy_is_bypassed_only_during_the_test(
    suite: Suite, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("HTTPS_PROXY", CLOSED_PROXY)
    monkeypatch.setenv("NO_PROXY", "corp.example")
    suite.write(test_it=PROXIED + "def test_later(): assert 'no_proxy' not in os.environ")
    suite.run("-okube32_isolate=false").assert_outcomes(passed=2)


@pytest.mark.usefixtures("no_proxies")
def test_proxy_of_a_fixture_is_not_bypassed(suite: Suite, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("http_proxy", "")
    suite.write(
        test_it=f"""
        import os, pytest

        @pytest.fixture(autouse=True)
        def proxy(monkeypatch):
            monkeypatch.setenv("http_proxy", "{CLOSED_PROXY}")

        def test_variables(kube32):
            assert not {{"no_proxy", "NO_PROXY"}} & os.environ.keys()
        """
    )
    suite.run().assert_outcomes(passed=1)


RETRIES = """
import asyncio, json, time, pytest
from unittest.mock import patch
from urllib.request import urlopen

def is_running(kube32):
    with urlopen(kube32.url + "/api/v1/namespaces/default/pods/led") as response:
        return json.load(response)["status"]["phase"] == "Running"

def retry(kube32):
    for _ in range(20):
        if is_running(kube32):
            return True
        time.sleep(5)

async def retry_async(kube32):
    for _ in range(20):
        if is_running(kube32):
            return True
        await asyncio.sleep(5)

pytestmark = pytest.mark.kube32(pod_start_latency="1m")

def test_plain_mock(kube32):
    kube32.apply(POD)
    with patch("time.sleep"):
        assert retry(kube32)

def test_nothing_is_due(kube32):
    kube32.apply(POD)
    kube32.advance("10m")
    with patch("time.sleep"):
        assert not [is_running(kube32) for _ in range(20)]

def test_time_has_passed_between_reads(kube32):
    kube32.apply(POD)
    for _ in range(5):
        kube32.advance("200ms")
        is_running(kube32)
    assert False

def test_remedy(kube32):
    kube32.apply(POD)
    with patch("time.sleep", side_effect=kube32.advance):
        assert retry(kube32)

def test_remedy_for_asyncio(kube32):
    kube32.apply(POD)
    with patch("asyncio.sleep", side_effect=kube32.aio.advance):
        assert asyncio.run(retry_async(kube32))
"""


@pytest.mark.sample(1)
@pytest.mark.parametrize("clock", ["ticking", "shared", "virtual"])
def test_mocked_sleep_gets_a_remedy_that_works(suite: Suite, clock: str) -> None:
    suite.write(test_it=POD + RETRIES)
    result = suite.run(f"-okube32_clock={clock}", "--tb=short")
    result.assert_outcomes(failed=3, passed=2, warnings=0)
    hint = "  hint: *(get pods/led in default*side_effect=kube32.advance, or side_effect=kube32.aio.advance*"
    result.stdout.fnmatch_lines(["*_ test_plain_mock _*", hint, "*_ test_nothing_is_due _*"])
    assert result.stdout.str().count("mocked a sleep") == 1


@pytest.mark.slow
def test_mocked_sleep_gets_the_remedy_although_the_pod_has_started_since(suite: Suite) -> None:
    late_report = """
def test_late_report(kube32):
    kube32.apply(POD)
    kube32.advance("57s")
    for _ in range(5):
        is_running(kube32)
    kube32.wait_for("pod/led", "condition=Ready")
    assert False
"""
    suite.write(test_it=POD + RETRIES + late_report)
    suite.run("-klate_report", "-okube32_clock=virtual").stdout.fnmatch_lines(["*almost no cluster time passed*"])


@pytest.mark.slow
@pytest.mark.parametrize(("clock", "hints"), [("shared", 0), ("ticking", 1)])
def test_few_quick_reads_suggest_a_mocked_sleep_except_on_the_shared_clock(
    suite: Suite, clock: str, hints: int
) -> None:
    quick_reads = """
def test_quick_reads(kube32):
    kube32.apply(POD)
    assert is_running(kube32) or is_running(kube32) or is_running(kube32)
"""
    suite.write(test_it=POD + RETRIES + quick_reads)
    result = suite.run("-kquick_reads", f"-okube32_clock={clock}")
    result.assert_outcomes(failed=1)
    assert result.stdout.str().count("mocked a sleep") == hints


def test_test_that_expects_no_kubeconfig_gets_a_remedy_that_works(suite: Suite) -> None:
    suite.write(
        app="""
        import os
        def locate():
            return os.environ.get("KUBECONFIG", "~/.kube/config")
        """,
        test_it="""
        import app

        def test_without_cluster():
            assert app.locate() == "~/.kube/config"

        def test_with_cluster(kube32):
            assert app.locate() == "~/.kube/config"

        def test_unrelated(kube32):
            assert not kube32.list("nodes")

        def test_remedy(monkeypatch, kube32):
            monkeypatch.delenv("KUBECONFIG", raising=False)
            assert app.locate() == "~/.kube/config"
        """,
    )
    result = suite.run()
    result.assert_outcomes(failed=3, passed=1)
    hint = '*monkeypatch.delenv("KUBECONFIG", raising=False)*'
    result.stdout.fnmatch_lines(["*_ test_without_cluster _*", hint, "*_ test_with_cluster _*", hint, "*unrelated _*"])
    assert result.stdout.str().count("monkeypatch.delenv") == 2


GREEN_PATCHES = {
    "gevent": ("from gevent import monkey", "monkey.patch_all"),
    "eventlet": ("import eventlet", "eventlet.monkey_patch"),
}
GREEN_TESTS = """
from urllib.request import urlopen

def test_without_cluster():
    pass

def test_cluster(kube32):
    kube32.advance("1m")
    urlopen(kube32.url + "/version").close()
"""


def write_green_suite(suite: Suite, library: str, arguments: str, *, is_in_fixture: bool = False) -> None:
    if find_spec(library) is None:
        pytest.skip(f"the lock file has no {library} for this platform")
    statement, function = GREEN_PATCHES[library]
    patch = f"{statement}; {function}({arguments})"
    fixture = f"import pytest\n@pytest.fixture(autouse=True, scope='session')\ndef patch():\n    {patch}"
    suite.write(conftest=fixture if is_in_fixture else patch, test_it=GREEN_TESTS)


@pytest.mark.sample(1)
@pytest.mark.parametrize("is_in_fixture", [False, True], ids=["at-import", "in-fixture"])
@pytest.mark.parametrize("library", GREEN_PATCHES)
@pytest.mark.parametrize(("clock", "arguments"), [("ticking", ""), ("shared", ""), ("shared", "thread=False")])
def test_green_patches_fail_the_fixture_at_once(
    suite: Suite, library: str, clock: str, arguments: str, is_in_fixture: bool
) -> None:
    write_green_suite(suite, library, arguments, is_in_fixture=is_in_fixture)
    result = suite.run(f"-okube32_clock={clock}")
    result.assert_outcomes(passed=1, errors=1)
    result.stdout.fnmatch_lines([f"{library} has * would hang; *call {GREEN_PATCHES[library][1]}(thread=False)*"])
    assert ("set `kube32_clock = ticking`" in result.stdout.str()) == (clock == "shared")
    assert "Traceback" not in result.stderr.str()


@pytest.mark.sample(1)
@pytest.mark.parametrize("is_in_fixture", [False, True], ids=["at-import", "in-fixture"])
@pytest.mark.parametrize("library", GREEN_PATCHES)
def test_remedy_for_green_patches_works(suite: Suite, library: str, is_in_fixture: bool) -> None:
    write_green_suite(suite, library, "thread=False", is_in_fixture=is_in_fixture)
    suite.run("-okube32_clock=ticking").assert_outcomes(passed=2)


@pytest.mark.slow
def test_default_user_is_not_empty_and_has_no_token(suite: Suite) -> None:
    suite.write(
        test_it="""
        import os, pytest, yaml
        from kubernetes import client, config

        def read_user():
            with open(os.environ["KUBECONFIG"]) as file:
                return yaml.safe_load(file)["users"][0]["user"]

        def test_without_cluster():
            assert read_user() == {"extensions": []}

        @pytest.mark.kube32(profile="kubernetes")
        def test_own_token_is_kept(kube32):
            assert read_user() == {"extensions": []}
            with config.new_client_from_config() as api:
                core = client.CoreV1Api(api)
                token = core.create_namespaced_service_account_token("default", "default", {"spec": {"audiences": []}})
                api.configuration.api_key["BearerToken"] = f"Bearer {token.status.token}"
                with pytest.raises(client.ApiException, match="Forbidden"):
                    core.list_node()
        """
    )
    suite.run().assert_outcomes(passed=2)


def test_factory_works_under_a_mock_of_the_temporary_directory(suite: Suite, monkeypatch: pytest.MonkeyPatch) -> None:
    tests = """
        from unittest.mock import patch

        def test_it(kube32_factory):
            with patch("tempfile.gettempdir", return_value="/nonexistent"):
                assert kube32_factory().list("nodes")
    """
    # Without --basetemp, pytest looks up the system's directory when a fixture first needs its own.
    conftest = "def pytest_cmdline_main(config): config.option.basetemp = None"
    monkeypatch.delenv("PYTEST_DEBUG_TEMPROOT")
    monkeypatch.setenv("TMPDIR", str(suite.home))
    suite.write(conftest=conftest, test_it=tests)
    suite.run().assert_outcomes(passed=1)
