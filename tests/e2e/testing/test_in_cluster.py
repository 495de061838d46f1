"""Run test suites of programs that are written for a pod, with and without `kube32_in_cluster`."""

import pytest

from tests.support.plugin import Suite

SETTING = "-okube32_in_cluster=true"
HINT = "*hint: *put `kube32_in_cluster = true` in pytest.ini"
APP = """
from kubernetes import client
from kubernetes.config import load_incluster_config

load_incluster_config()
core = client.CoreV1Api()
with open("/var/run/secrets/kubernetes.io/serviceaccount/namespace") as file:
    NAMESPACE = file.read()

def main():
    core.list_namespaced_pod(NAMESPACE)

if __name__ == "__main__":
    main()
"""
CLIENTS = """
import asyncio, importlib, pytest
import app

with_and_without_tls = pytest.mark.parametrize(
    "scheme", ["http", pytest.param("https", marks=pytest.mark.kube32(tls_self_signed=True))]
)

@pytest.fixture(autouse=True)
def expect_request(kube32):
    yield
    assert [request.namespace for request in kube32.requests("list", "pods")] == ["default"]

@pytest.mark.parametrize("attempt", [1, 2])
def test_client_from_import(attempt):
    app.main()

@with_and_without_tls
def test_script(kube32, scheme):
    kube32.start("app.py").wait()

@with_and_without_tls
def test_own_configuration(scheme):
    configuration = app.client.Configuration()
    app.load_incluster_config(client_configuration=configuration, try_refresh_token=False)
    app.client.CoreV1Api(app.client.ApiClient(configuration)).list_namespaced_pod("default")

@with_and_without_tls
@pytest.mark.parametrize("package", ["kubernetes.aio", "kubernetes_asyncio"])
def test_asyncio(package, scheme):
    client, config = (importlib.import_module(f"{package}.{name}") for name in ("client", "config"))

    async def main():
        client.Configuration.set_default(None)
        config.load_incluster_config()
        async with client.ApiClient() as api:
            await client.CoreV1Api(api).list_namespaced_pod("default")

    asyncio.run(main())
"""


@pytest.mark.slow
def test_clients_and_scripts_reach_each_cluster(suite: Suite) -> None:
    suite.write(app=APP, test_it=CLIENTS)
    suite.run(SETTING, "-okube32_clock=shared").assert_outcomes(passed=10)


@pytest.mark.slow
def test_library_that_a_plugin_has_imported_is_served_in_a_worker(suite: Suite) -> None:
    suite.write(app=APP, test_it=CLIENTS, early="import kubernetes.config")
    suite.run(SETTING, "-pearly", "-n1", "-k", "from_import").assert_outcomes(passed=2)


def test_setting_without_isolation_is_a_usage_error(suite: Suite) -> None:
    result = suite.run(SETTING, "-okube32_isolate=false")
    assert result.ret == pytest.ExitCode.USAGE_ERROR
    result.stderr.fnmatch_lines(["ERROR: kube32_in_cluster = true needs isolation, but kube32_isolate is false; *"])


FAILURES = """
import inspect, io, logging, os
from kubernetes import config

def test_open_is_not_patched(kube32):
    assert inspect.isbuiltin(open)
    assert inspect.isbuiltin(io.open)

def test_raised():
    config.load_incluster_config()

def test_logged():
    try:
        config.load_incluster_config()
    except Exception:
        logging.exception("internal server error")
    assert False

def test_namespace():
    open("absent/run/secrets/kubernetes.io/serviceaccount/namespace")

def test_token():
    open("absent/run/secrets/kubernetes.io/serviceaccount/token")

def test_variable():
    os.environ["KUBERNETES_SERVICE_HOST"]

def test_home(kube32):
    config.load_kube_config("~/.kube/config")

def test_other_cause(kube32):
    try:
        config.load_incluster_config()
    except config.ConfigException:
        config.load_kube_config()
    assert False
"""


@pytest.mark.slow
def test_report_names_what_a_program_lacks(suite: Suite) -> None:
    suite.write(test_it=FAILURES)
    result = suite.run()
    result.assert_outcomes(passed=1, failed=7)
    hints = [line for line in result.outlines if line.startswith("hint: ")]
    assert len(hints) == 6
    pytest.LineMatcher(hints).fnmatch_lines(
        [HINT, HINT, HINT, "*run_locally*", "*run_locally*", "*kube32_private_home = true*"]
    )


@pytest.mark.slow
@pytest.mark.parametrize("importer", ["test_it", "conftest", "nested/conftest"])
def test_failed_import_names_the_setting(suite: Suite, importer: str) -> None:
    suite.write(app=APP, **{importer: "import app"})
    result = suite.run()
    output = pytest.LineMatcher(result.outlines + result.errlines)
    output.fnmatch_lines([HINT])
    output.no_fnmatch_line("*kube32_isolate*")
