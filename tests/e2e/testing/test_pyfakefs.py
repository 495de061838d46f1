"""Run the plugin in suites that fake the file system with pyfakefs."""

import sys

import pytest

from tests.support.documents import Page, blocks
from tests.support.plugin import Suite

PLUGIN = "-ppyfakefs.pytest_plugin"
REFUSAL = "*cannot start a cluster while pyfakefs is active*kube32_session*first argument of an autouse fixture*"
FAKE_FILES = """
import codecs, inspect, io, pathlib, pytest
from io import open as imported_open

PATH = pathlib.Path("precious").absolute()

class Reader:
    opener = open  # A plain function would become a method.

def overwrite(fs):
    path = str(PATH)
    fs.create_file(path)
    for opener in (open, io.open, imported_open, codecs.open):
        with opener(path, "w") as file:
            file.write("fake")
    pathlib.Path(path).write_text("fake")

def test_cluster_first(kube32, fs):
    overwrite(fs)
    assert kube32.list("nodes")
    fs.add_real_file(kube32.kubeconfig)
    assert "kube32-sim" in pathlib.Path(kube32.kubeconfig).read_text()

@pytest.fixture
def extra_cluster(kube32_factory):
    return kube32_factory()

def test_factory(extra_cluster, fs):
    assert extra_cluster.list("nodes")
    overwrite(fs)

def test_real_files_afterwards():
    assert inspect.getfullargspec(open).args[:2] == ["file", "mode"]
    with Reader().opener("/var/run/secrets/kubernetes.io/serviceaccount/namespace") as file:
        assert file.read() == "default"
"""


@pytest.mark.sample(1)
@pytest.mark.parametrize("setting", ["kube32_clock=ticking", "kube32_clock=shared", "kube32_private_home=true"])
def test_pyfakefs_keeps_each_open_away_from_the_disk(suite: Suite, setting: str) -> None:
    precious = suite.home / "precious"
    precious.write_text("real", encoding="utf-8")
    suite.write(test_it=FAKE_FILES)
    result = suite.run(PLUGIN, "-okube32_in_cluster=true", f"-o{setting}")
    assert precious.read_text(encoding="utf-8") == "real"
    result.assert_outcomes(passed=3)


APP = "import subprocess\ndef clean_up(): subprocess.run(['rm', 'precious'])"
# The autouse fixture starts pyfakefs before `kube32`, although the test lists `kube32` first.
MOCK_IN_FIXTURE = """
import pytest
from unittest.mock import patch

@pytest.fixture(autouse=True)
def no_commands(fs):
    with patch("app.subprocess"):
        yield

@pytest.fixture
def clean():
    import app
    app.clean_up()

def test_it(kube32, fs, clean): pass
"""
MOCK_IN_TEST = """
from unittest.mock import patch

def test_it(fs, request, kube32_factory):
    with patch("app.subprocess"):
        {start}
        import app
        app.clean_up()
"""


@pytest.mark.parametrize(
    "tests",
    [
        pytest.param(MOCK_IN_FIXTURE, id="fixture"),
        pytest.param(MOCK_IN_TEST.format(start="kube32_factory()"), id="factory", marks=pytest.mark.slow),
        pytest.param(MOCK_IN_TEST.format(start="request.getfixturevalue('kube32')"), id="late", marks=pytest.mark.slow),
    ],
)
def test_request_for_a_cluster_does_not_undo_a_mock(suite: Suite, tests: str) -> None:
    precious = suite.home / "precious"
    precious.touch()
    suite.write(app=APP, test_it=tests)
    result = suite.run(PLUGIN)
    assert precious.exists()
    result.stdout.fnmatch_lines([REFUSAL])


REFUSED_STARTS = """
import pytest
from kube32_sim import Cluster

def test_fixture(fs, kube32): pass

def test_factory(fs, kube32_factory):
    kube32_factory()

def test_session(fs, request):
    request.getfixturevalue("kube32_session")

def test_copy(kube32, fs):
    with kube32.copy(): pass

def test_plain_cluster(fs):
    with Cluster(): pass

def test_later(kube32, kube32_session, tmp_path):
    assert tmp_path.is_dir()
"""


def test_each_way_to_start_a_cluster_is_refused(suite: Suite) -> None:
    suite.write(test_it=REFUSED_STARTS)
    result = suite.run(PLUGIN)
    result.assert_outcomes(errors=1, failed=4, passed=1, warnings=0)
    for name in ("fixture", "factory", "session", "copy", "plain_cluster"):
        result.stdout.fnmatch_lines([f"* test_{name} _*", REFUSAL])
    assert "FileNotFoundError" not in result.stdout.str()


@pytest.mark.slow
@pytest.mark.skipif(sys.platform == "win32", reason="the stand-in for kind needs POSIX")
def test_kind_is_refused(suite: Suite) -> None:
    suite.write(test_it="import os\ndef test_it(fs): assert os.system('kind create cluster') == 0")
    suite.run(PLUGIN, "--kube32-kind").stdout.fnmatch_lines([REFUSAL])


# pyfakefs outlives the first test, so it is active even before the session's fixtures of the second.
WIDE_SCOPE = """
import pytest

@pytest.mark.usefixtures("{scope}")
class TestFakeFiles:
    def test_without_a_cluster(self): pass

    def test_with_a_cluster(self, {fixture}):
        assert {fixture}.list("nodes")
"""
# These modules import no part of the simulator. A library that is first imported in their tests is unloaded afterward.
LATER_TLS = """
import sys, pytest
from unittest.mock import patch

@pytest.fixture(autouse=True)
def mocked_modules():
    with patch.dict(sys.modules):
        yield

@pytest.mark.parametrize("turn", [1, 2])
@pytest.mark.kube32(tls_self_signed=True, profile="kubernetes")
def test_tls(kube32, turn):
    assert kube32.url.startswith("https:")
"""
LATER_SESSION = "def test_session(kube32_session): assert kube32_session.list('nodes')"


@pytest.mark.sample(1)
@pytest.mark.parametrize("clock", ["ticking", "shared"])
@pytest.mark.parametrize("fixture", ["kube32", "kube32_session"])
def test_later_clusters_work_after_the_first_was_refused(suite: Suite, fixture: str, clock: str) -> None:
    suite.write(test_a=WIDE_SCOPE.format(scope="fs_module", fixture=fixture), test_b=LATER_TLS, test_c=LATER_SESSION)
    result = suite.run(PLUGIN, f"-okube32_clock={clock}")
    result.assert_outcomes(errors=1, passed=4)
    result.stdout.fnmatch_lines(["*ERROR at setup of TestFakeFiles.test_with_a_cluster*", REFUSAL])


@pytest.mark.slow
@pytest.mark.parametrize("fixture", ["kube32_session", "lazy"])
def test_refusal_of_a_session_fixture_is_not_repeated(suite: Suite, fixture: str) -> None:
    conftest = """
        import pytest

        @pytest.fixture(scope="session")
        def lazy(request):
            return request.getfixturevalue("kube32_session")
    """
    suite.write(
        conftest=conftest,
        test_a="def test_earlier_cluster(kube32): pass",
        test_b=WIDE_SCOPE.format(scope="fs_class", fixture=fixture),
        test_c=LATER_SESSION.replace("kube32_session", fixture),
    )
    suite.run(PLUGIN).assert_outcomes(errors=1, passed=3)


@pytest.mark.slow
def test_refusal_does_not_import_the_simulator(suite: Suite) -> None:
    tests = """
        import sys, pytest

        @pytest.fixture
        def kube32(request):
            # Stand in for a suite's own version, which needs none of our session's fixtures before its setup.
            request.getfixturevalue("kube32_session")

        def test_it(fs, request):
            with pytest.raises(pytest.fail.Exception, match="pyfakefs is active"):
                request.getfixturevalue("kube32")
            assert "kube32_sim.cluster.engine" not in sys.modules
    """
    suite.write(test_a=tests, test_b=LATER_TLS)
    suite.run(PLUGIN).assert_outcomes(passed=3)


@pytest.mark.slow
def test_later_clusters_work_after_a_plain_cluster_was_imported_and_refused(suite: Suite) -> None:
    tests = """
        import pytest

        def test_it(fs):
            from kube32_sim import Cluster
            with pytest.raises(RuntimeError, match="pyfakefs is active"), Cluster():
                pass
    """
    suite.write(test_a=tests, test_b=LATER_TLS)
    suite.run(PLUGIN).assert_outcomes(passed=3)


@pytest.mark.slow
def test_factory_works_while_the_test_pauses_pyfakefs(suite: Suite) -> None:
    tests = """
        def test_it(fs, kube32_factory):
            fs.pause()
            cluster = kube32_factory(tls_self_signed=True)
            fs.resume()
            assert cluster.list("nodes")

        def test_later(tmp_path):
            assert tmp_path.is_dir()
    """
    suite.write(test_it=tests)
    suite.run(PLUGIN).assert_outcomes(passed=2)


@pytest.mark.slow
def test_suite_cluster_is_returned_under_pyfakefs(suite: Suite) -> None:
    suite.write(test_a=WIDE_SCOPE.format(scope="fs_module", fixture="kube32_session"), test_b=LATER_TLS)
    suite.run(PLUGIN, "--kube32-cluster").assert_outcomes(passed=4)


@pytest.mark.slow
def test_copy_of_a_template_starts_before_pyfakefs(suite: Suite) -> None:
    tests = """
        import pytest

        @pytest.fixture(scope="session")
        def kube32_template(kube32_session):
            kube32_session.create({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "pins"}})
            return kube32_session

        def test_refused(fs, kube32): pass

        def test_copy(kube32, fs):
            assert kube32.get("configmap/pins")
    """
    suite.write(test_it=tests)
    suite.run(PLUGIN).assert_outcomes(errors=1, passed=1)


[REMEDY] = (
    block for block in blocks(Page("docs/how-to/testing.md").text, "python") if block.startswith("# conftest.py")
)
USE_CLUSTER = """
import os, unittest, pytest
from pyfakefs.fake_filesystem_unittest import Patcher, TestCase, patchfs

def use(cluster, name):
    assert not os.path.exists(__file__)
    spec = {"containers": [{"name": "led", "image": "led:1"}]}
    cluster.apply({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name}, "spec": spec})
    cluster.wait_for(f"pod/{name}", "condition=Ready")
    cluster.delete(f"pod/{name}")
"""
PYTEST_FORM = """
class TestFakeFiles:
    def test_without_a_cluster(self, {scope}): pass

    def test_with_a_cluster(self, {scope}, kube32_session):
        use(kube32_session, "{scope}".replace("_", "-"))
"""
UNITTEST_FORMS = """
class Base(TestCase):
    @pytest.fixture(autouse=True)
    def remember_request(self, request):
        self.request = request

    def use(self, name):
        use(self.request.getfixturevalue("kube32_session"), name)

class TestSetUp(Base):
    def setUp(self):
        self.setUpPyfakefs()

    def test_it(self):
        self.use("set-up")

class TestSetUpClass(Base):
    @classmethod
    def setUpClass(cls):
        cls.setUpClassPyfakefs()

    def test_it(self):
        self.use("set-up-class")

class TestOneFunction(Base):
    @patchfs
    def test_decorator(self, fs):
        self.use("decorator")

    def test_context(self):
        with Patcher():
            self.use("context")
"""


@pytest.mark.sample(1)
@pytest.mark.parametrize("clock", ["ticking", "shared"])
def test_remedy_works_in_each_scope_of_pytest(suite: Suite, clock: str) -> None:
    scopes = {"test_a": "fs", "test_b": "fs_class", "test_c": "fs_module", "test_d": "fs_session"}
    modules = {name: USE_CLUSTER + PYTEST_FORM.format(scope=scope) for name, scope in scopes.items()}
    suite.write(conftest=REMEDY, **modules)
    suite.run(PLUGIN, f"-okube32_clock={clock}").assert_outcomes(passed=8)


@pytest.mark.slow
@pytest.mark.parametrize("more", ["", ", fs_session"], ids=["own-fixture", "fixture-of-pyfakefs"])
def test_remedy_works_if_the_first_test_has_the_session_scope(suite: Suite, more: str) -> None:
    conftest = REMEDY.replace("(kube32_session)", f"(kube32_session{more})")
    suite.write(conftest=conftest, test_it=USE_CLUSTER + PYTEST_FORM.format(scope="fs_session"))
    suite.run(PLUGIN).assert_outcomes(passed=2)


@pytest.mark.slow
def test_each_form_of_unittest_is_refused(suite: Suite) -> None:
    suite.write(test_a=USE_CLUSTER + UNITTEST_FORMS, test_b=LATER_TLS, test_c=LATER_SESSION)
    result = suite.run(PLUGIN)
    result.assert_outcomes(failed=4, passed=3)
    result.stdout.fnmatch_lines([REFUSAL] * 4)


@pytest.mark.slow
def test_remedy_works_with_each_form_of_unittest(suite: Suite) -> None:
    suite.write(conftest=REMEDY, test_it=USE_CLUSTER + UNITTEST_FORMS)
    suite.run(PLUGIN).assert_outcomes(passed=4)


@pytest.mark.slow
def test_cluster_of_an_autouse_fixture_starts_before_the_set_up_of_unittest(suite: Suite) -> None:
    tests = """
class TestSetUp(TestCase):
    @pytest.fixture(autouse=True)
    def use_cluster(self, kube32):
        self.kube32 = kube32

    def setUp(self):
        self.setUpPyfakefs()

    def test_it(self):
        use(self.kube32, "led")
"""
    suite.write(test_it=USE_CLUSTER + tests)
    suite.run(PLUGIN).assert_outcomes(passed=1)


@pytest.mark.slow
def test_plain_cluster_works_if_it_starts_before_pyfakefs(suite: Suite) -> None:
    tests = """
def test_it():
    from kube32_sim import Cluster
    with Cluster() as cluster, Patcher():
        use(cluster, "led")
"""
    suite.write(test_it=USE_CLUSTER + tests)
    suite.run(PLUGIN).assert_outcomes(passed=1)


@pytest.mark.slow
def test_cluster_starts_beside_a_version_of_pyfakefs_that_cannot_be_asked(suite: Suite) -> None:
    old_version = """
        import sys, types
        sys.modules["pyfakefs.fake_filesystem_unittest"] = types.SimpleNamespace(Patcher=object)
    """
    suite.write(conftest=old_version, test_it="def test_it(kube32): pass")
    suite.run().assert_outcomes(passed=1)


FIRST_READS = """
from http.client import HTTPConnection
import pytest

PROTOBUF = "application/vnd.kubernetes.protobuf"

@pytest.fixture(params=["first under pyfakefs", "again under pyfakefs", "afterwards"])
def cluster(request, kube32):
    if request.param != "afterwards":
        request.getfixturevalue("fs")
    return kube32

@pytest.mark.parametrize(
    ("path", "accept"),
    [("/api/v1/nodes", PROTOBUF), ("/ui/", "*/*"), ("/metrics", "*/*"), ("/openapi/v3/api/v1", "*/*")],
)
def test_request(cluster, path, accept):
    connection = HTTPConnection(cluster.url.removeprefix("http://"))
    connection.request("GET", path, headers={"Accept": accept})
    response = connection.getresponse()
    response.read()
    connection.close()
    assert response.status == 200

def test_time_zone(cluster):
    pod = {"restartPolicy": "Never", "containers": [{"name": "c", "image": "busybox"}]}
    spec = {"schedule": "* * * * *", "timeZone": "Asia/Tokyo", "jobTemplate": {"spec": {"template": {"spec": pod}}}}
    cluster.create({"apiVersion": "batch/v1", "kind": "CronJob", "metadata": {"name": "tick"}, "spec": spec})
    cluster.advance("90s")
    assert cluster.list("jobs")
"""


def test_running_cluster_reads_its_data_files_under_pyfakefs(suite: Suite) -> None:
    suite.write(test_it=FIRST_READS)
    suite.run(PLUGIN, "-okube32_profile=kubernetes", "-okube32_clock=virtual").assert_outcomes(passed=15)
