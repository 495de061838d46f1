"""Test what a preview says about a pod that waits for a Service."""

import pytest

from tests.integration.features.preview.exports import job, service, shell, write_export
from tests.integration.features.preview.helpers import machine, named, web
from tests.support import crds

CLUSTER = [machine("a"), service("other")]
NEEDS = "it needs db.default.svc.cluster.local, which is the name of no Service"


def waiting_for(host):
    return web(1, initContainers=shell(f"until nc -z {host} 5432; do sleep 2; done", name="wait"))


WAITER = waiting_for("db.default.svc")


@pytest.mark.parametrize("host", ["db.default.svc", "db"])
def test_wait_for_a_missing_service_is_a_no(failing_preview, host):
    err = failing_preview(CLUSTER, [waiting_for(host)])
    assert (
        f'Deployment/web: a pod would not start: init container "wait" would still be running after 10m0s; {NEEDS}'
        in err
    )


def test_simulator_knows_its_services(preview_simulator):
    assert preview_simulator([], [WAITER]).exit_code == 1


@pytest.mark.parametrize(
    ("existing", "manifests"),
    [([service("db")], [WAITER]), ([], [WAITER, service("db")]), ([], [waiting_for("db.example.com")])],
    ids=["exists", "applied later", "outside the cluster"],
)
def test_wait_that_can_end_is_a_yes(passing_preview, existing, manifests):
    assert "Deployment/web" not in passing_preview([*CLUSTER, *existing], manifests)


@pytest.mark.parametrize(
    ("creator", "doubt"),
    [
        (named("example.com/v1", "Database", "db"), "the operator of Database/db may create it"),
        (job("setup"), "Job/setup may create it"),
        (job("setup", "post-install"), "Job/setup may create it"),
    ],
)
def test_service_that_something_could_create_gets_a_warning(passing_preview, creator, doubt):
    err = passing_preview(CLUSTER, [WAITER, creator])
    assert f"assuming that a Service exists, because {doubt}" in err
    assert NEEDS in err


def test_helm_test_creates_no_service(failing_preview):
    assert NEEDS in failing_preview(CLUSTER, [WAITER, job("check", "test")])


def test_job_cannot_create_the_service_that_it_needs(failing_preview):
    assert NEEDS in failing_preview(CLUSTER, [job("migrate", containers=shell("nc -z db 5432"))])


def test_file_of_nodes_gets_a_warning(passing_preview):
    assert "does not know the cluster's Services" in passing_preview([machine("a")], [WAITER])


def test_count_of_nodes_gets_a_warning(run_cli, tmp_path):
    result = run_cli("preview", "--nodes", "linux=1", "-f", write_export(tmp_path / "app.json", [WAITER]))
    assert result.exit_code == 0
    assert "does not know the cluster's Services" in result.stderr


def test_doubt_does_not_excuse_another_problem(failing_preview):
    assert "exit with code 3" in failing_preview([machine("a")], [web(1, containers=shell("exit 3"))])


@pytest.mark.parametrize(("namespace", "exit_code"), [("data", 1), ("default", 0)])
def test_export_counts_only_for_the_namespaces_that_it_has(preview_files, namespace, exit_code):
    result = preview_files([machine("a"), service("other", namespace=namespace)], [waiting_for("db.data.svc")])
    assert result.exit_code == exit_code
    assert "db.data.svc.cluster.local, which is the name of no Service" in result.stderr


def test_service_of_the_api_server_need_not_be_exported(passing_preview):
    assert "Deployment/web" not in passing_preview(CLUSTER, [waiting_for("kubernetes.default.svc")])


def test_exported_api_service_without_a_spec_names_no_operator(failing_preview):
    api_service = named("apiregistration.k8s.io/v1", "APIService", "v1.example.com")
    api_service["metadata"]["labels"] = {"kube-aggregator.kubernetes.io/automanaged": "true"}
    assert NEEDS in failing_preview([*CLUSTER, api_service], [WAITER])


DATABASES = crds.definition_manifest("databases", "Database")
DATABASE = named("example.com/v1", "Database", "db")


@pytest.mark.parametrize("host", ["db.default.svc", "db"])
def test_custom_resource_of_a_live_cluster_may_create_the_service(preview_simulator, host):
    result = preview_simulator([DATABASES, DATABASE], [waiting_for(host)])
    assert result.exit_code == 0
    assert "the custom resources of example.com, whose operator may create it" in result.stderr


def test_short_name_that_an_operator_may_provide_gets_a_warning_too(preview_simulator):
    result = preview_simulator([DATABASES], [waiting_for("db"), DATABASE])
    assert result.exit_code == 0
    assert "the operator of Database/db may create it" in result.stderr
