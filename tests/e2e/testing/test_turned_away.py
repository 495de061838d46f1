"""Run suites for a real cluster that have not opted out of isolation. A second simulator plays the real cluster."""

import pytest

from kube32_sim.testing import Kube32
from tests.support.plugin import Suite

PROBES = """
import os, pathlib, subprocess, urllib.request, pytest, yaml

def python(path=None):
    kubeconfig = pathlib.Path(path or os.environ.get("KUBECONFIG", "~/.kube/config")).expanduser()
    try:
        urllib.request.urlopen(yaml.safe_load(kubeconfig.read_text())["clusters"][0]["cluster"]["server"]).close()
    except (OSError, RuntimeError):
        return False
    return True

def kubectl():
    return subprocess.run(["kubectl", "get", "--raw", "/version"]).returncode == 0

def script(command="get --raw /version"):
    pathlib.Path("probe.sh").write_text(f"export KUBECONFIG=~/.kube/config; kubectl {command}")
    return subprocess.run(["sh", "probe.sh"]).returncode == 0

def kubectl_context():
    return subprocess.run("kubectl --context production get --raw /version".split()).returncode == 0

def current_context():
    return subprocess.getoutput("kubectl config current-context") == "production"

def client_context():
    from kubernetes import config
    try:
        config.load_kube_config(context="production")
    except config.ConfigException:
        return False
    return True

def require(is_reachable):
    if not is_reachable:
        pytest.skip("no cluster", allow_module_level=True)
"""
HEADER = "from probes import *\n"
PASSING = "def test_unit(): ...\n"
SKIPPING = "def test_board(): require(python())\n"
SUMMARY = ["kube32-sim: *kube32-sim is installed.", "*add the kube32 fixture*kube32_isolate = false*real cluster."]

with_and_without_xdist = pytest.mark.parametrize(
    "options", [(), pytest.param(("-n", "2"), marks=pytest.mark.slow)], ids=["serial", "xdist"]
)


@pytest.fixture(autouse=True)
def real_run(suite: Suite, production: Kube32) -> None:
    suite.write(probes=PROBES)


@pytest.mark.sample(2)
@with_and_without_xdist
@pytest.mark.parametrize(
    "client", ["python", "kubectl", "script", "kubectl_context", "client_context", "current_context"]
)
def test_run_fails_if_a_test_is_turned_away_and_skips(suite: Suite, client: str, options: tuple[str, ...]) -> None:
    suite.write(test_it=HEADER + PASSING + SKIPPING.replace("python", client))
    result = suite.run(*options)
    result.assert_outcomes(passed=1, skipped=1)
    assert result.ret == 1
    result.stdout.fnmatch_lines([*SUMMARY, "The run fails*kube32_isolate = true lets it pass."])
    assert "kube32-sim" not in result.stderr.str()


@pytest.mark.sample(2)
@with_and_without_xdist
@pytest.mark.parametrize(
    "source",
    [
        "pytestmark = pytest.mark.skipif(not kubectl(), reason='no cluster')",
        "require(python())",
        "require(python('~/.kube/config'))",
        "require(script())",
        "require(current_context())",
        "require(not script('--context=production config view'))",
        "require(not script('--request-timeout 5s -v 0 config current-context'))",
    ],
)
def test_run_fails_if_an_import_is_turned_away_and_anything_is_skipped(
    suite: Suite, production: Kube32, source: str, options: tuple[str, ...]
) -> None:
    suite.write(test_it=f"{HEADER}{source}\n{PASSING}", test_other=PASSING)
    result = suite.run(*options)
    assert result.ret == 1
    result.stdout.fnmatch_lines(SUMMARY)
    assert production.requests() == []


@pytest.mark.slow
@pytest.mark.parametrize(
    ("source", "options"),
    [
        ("def test_a(): python()\ndef test_b(): pytest.skip()", ()),
        ("@pytest.mark.xfail\ndef test_a(): assert python()", ()),
        (f"pytestmark = pytest.mark.skipif(not python(), reason='no cluster')\n{PASSING}", ("--collect-only",)),
    ],
    ids=["unrelated skip", "xfail", "collect-only"],
)
def test_other_results_stand_beside_the_summary(suite: Suite, source: str, options: tuple[str, ...]) -> None:
    suite.write(test_it=HEADER + source)
    result = suite.run(*options)
    assert result.ret == 0
    result.stdout.fnmatch_lines(SUMMARY)


@pytest.mark.sample(1)
@with_and_without_xdist
@pytest.mark.parametrize(
    "source",
    [
        "def test_a(kube32): ...",
        "from kube32_sim import Cluster\ndef test_a():\n    with Cluster(nodes=0): ...",
    ],
    ids=["fixture", "Cluster"],
)
def test_skip_after_a_refusal_fails_the_run_beside_a_simulated_cluster(
    suite: Suite, source: str, options: tuple[str, ...]
) -> None:
    suite.write(test_it=HEADER + SKIPPING + source)
    result = suite.run(*options)
    assert result.ret == 1
    result.stdout.fnmatch_lines([*SUMMARY, "The run fails*"])


@pytest.mark.slow
@with_and_without_xdist
def test_probe_at_import_only_gets_the_summary_beside_a_simulated_cluster(
    suite: Suite, options: tuple[str, ...]
) -> None:
    suite.write(test_real=f"{HEADER}require(python())", test_simulated="def test_a(kube32): ...")
    result = suite.run(*options)
    assert result.ret == 0
    result.stdout.fnmatch_lines(SUMMARY)


@pytest.mark.sample(1)
@with_and_without_xdist
@pytest.mark.parametrize("source", [SKIPPING, "require(python())"], ids=["in a test", "at import"])
def test_run_of_a_user_without_a_cluster_never_fails(suite: Suite, source: str, options: tuple[str, ...]) -> None:
    (suite.home / ".kube/config").unlink()
    made_up = """
def test_made_up_kubeconfig(tmp_path, monkeypatch):
    (tmp_path / "config").write_text("clusters: [{cluster: {server: https://made-up.invalid}}]")
    monkeypatch.setenv("KUBECONFIG", str(tmp_path / "config"))
"""
    suite.write(test_it=HEADER + source, test_other=made_up)
    result = suite.run(*options)
    assert result.ret == 0
    result.stdout.fnmatch_lines(SUMMARY)


OFFLINE_COMMANDS = """
def test_offline_commands():
    assert script("version --client")
    script("create configmap config --help")
    assert script("--kubeconfig=made-up config set-context a")
    assert script("config --kubeconfig made-up get-contexts a")
    pytest.skip()
"""


@pytest.mark.slow
@with_and_without_xdist
@pytest.mark.parametrize(
    "source",
    [
        OFFLINE_COMMANDS,
        "def test_a(kube32): current_context(); pytest.skip()",
        "def test_a(): python()\ndef test_b(kube32): pytest.skip()",
    ],
    ids=["offline commands", "kubectl config with a cluster", "unrelated skip with a cluster"],
)
def test_no_summary_for_a_skip_that_isolation_cannot_explain(
    suite: Suite, source: str, options: tuple[str, ...]
) -> None:
    suite.write(test_it=HEADER + source)
    result = suite.run(*options)
    assert result.ret == 0
    result.stdout.no_fnmatch_line("*was turned away*")


POD_TEST = "def test_in_pod(): require('KUBERNETES_SERVICE_HOST' in os.environ)"


@pytest.mark.sample(1)
@with_and_without_xdist
def test_skip_in_a_pod_gets_one_line(suite: Suite, monkeypatch: pytest.MonkeyPatch, options: tuple[str, ...]) -> None:
    monkeypatch.setenv("KUBERNETES_SERVICE_HOST", "cluster.invalid")
    suite.write(test_it=HEADER + POD_TEST)
    result = suite.run(*options)
    assert result.ret == 0
    (line,) = [line for line in result.outlines if line.startswith("kube32-sim:")]
    assert "isolation has removed KUBERNETES_SERVICE_HOST" in line


@pytest.mark.slow
def test_run_in_a_pod_gets_no_line_without_a_skip(suite: Suite, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("KUBERNETES_SERVICE_HOST", "cluster.invalid")
    suite.write(test_it=PASSING)
    suite.run().stdout.no_fnmatch_line("kube32-sim:*")


@pytest.mark.slow
@pytest.mark.parametrize(("setting", "outcome"), [("false", "passed"), ("true", "skipped")])
def test_both_remedies_work(suite: Suite, setting: str, outcome: str) -> None:
    suite.write(test_it=HEADER + SKIPPING)
    result = suite.run("-o", f"kube32_isolate={setting}")
    assert result.ret == 0
    assert result.parseoutcomes() == {outcome: 1}


@pytest.mark.slow
def test_conftest_that_ends_the_run_gets_the_summary_too(suite: Suite) -> None:
    suite.write(conftest=f"{HEADER}assert python()", test_it=PASSING)
    suite.run().stderr.fnmatch_lines(SUMMARY)


def test_kubectl_learns_why_it_is_turned_away(suite: Suite) -> None:
    suite.write(test_it=f"{HEADER}def test_it(): assert kubectl()")
    suite.run().stdout.fnmatch_lines(
        ["*Captured stderr call*", "*kube32-sim is installed*fixture*= false*real cluster"]
    )
