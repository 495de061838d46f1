"""Test that a preview's copy has the keys of the cluster's Secrets, but not their values."""

from copy import deepcopy

import pytest

from kube32_sim import Cluster
from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.client import SECRETS
from kube32_sim.cluster.engine import Engine
from kube32_sim.features.snapshot.secret_values import hide_values
from tests.integration.features.preview.exports import running, write_export
from tests.integration.features.preview.helpers import NODES, preview, quota
from tests.support import objects
from tests.support.secret_readers import (
    ENCODED_PASSWORD,
    PASSWORD,
    POD_SOURCES,
    READERS,
    applied,
    assert_hides_password,
    reading_pod,
    secret,
)

NEEDS_VALUE = 'test -n "$P" || exit 1'
OTHER_VALUE = "b3RoZXI="
CONSUMER = running("web", ["a"], containers=[objects.container(envFrom=[{"secretRef": {"name": "db"}}])])


@pytest.mark.parametrize("reader", READERS)
def test_value_in_a_file_is_hidden(preview_files, reader):
    result = preview_files([*NODES, applied(secret())], READERS[reader])
    assert_hides_password(reader, result.stdout + result.stderr)


def test_string_data_in_a_file_is_hidden(preview_files):
    result = preview_files([*NODES, secret(data={}, stringData={"P": PASSWORD})], READERS["variable"])
    assert_hides_password("variable", result.stdout + result.stderr)


@pytest.mark.parametrize("fields", [{"data": {"P": "73519!"}}, {"stringData": {"P": 73519}}, {"data": "73519"}])
def test_warning_about_an_invalid_secret_does_not_quote_it(preview_files, fields):
    result = preview_files([*NODES, secret(**fields)], READERS["variable"])
    assert "the object is ignored" in result.stderr
    assert "73519" not in result.stdout + result.stderr


@pytest.mark.slow
@pytest.mark.parametrize("reader", READERS)
def test_value_in_a_simulator_is_hidden(preview_simulator, reader):
    result = preview_simulator([applied(secret())], READERS[reader])
    assert_hides_password(reader, result.stdout + result.stderr)


@pytest.mark.slow
@pytest.mark.parametrize("reader", READERS)
async def test_value_is_hidden_from_a_scheduling_preview(reader):
    async with Engine(profile="kubernetes", clock="virtual") as cluster:
        await cluster.client.create(SECRETS, "default", applied(secret()))
        await cluster.advance(5)
        try:
            output = str(await preview(cluster, objects=READERS[reader]))
        except ApiError as error:
            output = error.message
    assert_hides_password(reader, output)


@pytest.mark.parametrize("optional", [False, True])
@pytest.mark.parametrize("source", POD_SOURCES)
def test_value_that_was_not_read_is_not_empty(passing_preview, source, optional):
    passing_preview(NODES, [reading_pod(source, NEEDS_VALUE, optional=optional)])


@pytest.mark.slow
def test_snapshot_without_secrets_has_no_empty_values(run_cli, tmp_path):
    with Cluster(profile="kubernetes", clock="virtual") as cluster:
        cluster.apply(secret())
        cluster.advance(5)
        run_cli("snapshot", "save", tmp_path / "s.jsonl", "--server", cluster.url, "--without-secrets")
    app = write_export(tmp_path / "app.json", [reading_pod(source, NEEDS_VALUE) for source in POD_SOURCES])
    assert run_cli("preview", "--nodes", tmp_path / "s.jsonl", "-f", app).exit_code == 0


@pytest.mark.slow
@pytest.mark.parametrize(("existing", "exit_code"), [([secret()], 0), ([], 1)])
def test_optional_secret_is_looked_up(preview_simulator, existing, exit_code):
    assert preview_simulator(existing, [reading_pod("variable", NEEDS_VALUE, optional=True)]).exit_code == exit_code


@pytest.mark.parametrize("source", POD_SOURCES)
def test_missing_key_is_found(failing_preview, source):
    failing_preview([*NODES, secret(data={"Q": ENCODED_PASSWORD})], [reading_pod(source, NEEDS_VALUE)])


def test_key_that_only_the_previous_manifest_had_is_removed(preview_files):
    manifests = [secret(data={"Q": OTHER_VALUE}), reading_pod("variable", "true")]
    assert "couldn't find key P" in preview_files([*NODES, applied(secret())], manifests).stdout


def test_value_in_a_manifest_is_known(failing_preview):
    manifests = [secret(data={"P": OTHER_VALUE}), *READERS["variable"]]
    assert "Readiness probe failed: other" in failing_preview([*NODES, secret()], manifests)


def test_unchanged_immutable_secret_is_accepted(passing_preview):
    existing = secret(immutable=True, data={"P": ENCODED_PASSWORD, "Q": OTHER_VALUE})
    passing_preview([*NODES, existing], [secret(immutable=True, data={}, stringData={"P": PASSWORD})])


def test_immutable_secret_whose_values_a_snapshot_has_hidden_is_accepted(passing_preview):
    passing_preview([*NODES, hide_values(secret(immutable=True))], [secret(immutable=True)])


def test_changed_immutable_secret_is_rejected(failing_preview):
    changed = secret(immutable=True, data={"P": OTHER_VALUE})
    assert "field is immutable" in failing_preview([*NODES, secret(immutable=True)], [changed])


GUESSES = {
    "mutable": (False, [*READERS["old object"][:2], secret()]),
    "several manifests": (True, [secret(), secret(data={"P": "eA=="})]),
    "one of two keys": (True, [*READERS["old object"][:2], secret(data={"P": ENCODED_PASSWORD, "Q": "eA=="})]),
}


@pytest.mark.parametrize(("is_immutable", "manifests"), GUESSES.values(), ids=GUESSES)
def test_output_does_not_show_whether_a_guess_is_right(preview_files, is_immutable, manifests):
    manifests = [*manifests, reading_pod("variable", "echo $P; exit 1")]
    right, wrong = (
        preview_files([*NODES, secret(immutable=is_immutable, data={"P": value, "Q": OTHER_VALUE})], manifests)
        for value in (ENCODED_PASSWORD, OTHER_VALUE)
    )
    assert right == wrong


@pytest.mark.parametrize(
    ("kind", "keys"), [("kubernetes.io/tls", ["tls.crt", "tls.key"]), ("kubernetes.io/dockercfg", [".dockercfg"])]
)
def test_hidden_value_is_valid_for_its_type(passing_preview, kind, keys):
    existing = secret(type=kind, data=dict.fromkeys(keys, "e30="))
    assert "Secret/db" not in passing_preview([*NODES, existing], [secret(type=kind, data={"Q": OTHER_VALUE})])


@pytest.mark.parametrize("fields", [{}, {"type": "example.com/custom"}])
def test_secret_that_is_in_use_but_was_not_read_can_be_applied(passing_preview, fields):
    passing_preview([*NODES, *CONSUMER], [secret(**fields)])


def test_secret_that_was_not_read_counts_once_toward_a_quota(passing_preview):
    half_used = quota(secrets="2") | {"status": {"hard": {"secrets": "2"}, "used": {"secrets": "1"}}}
    passing_preview([*NODES, *CONSUMER, half_used], [objects.manifest("Secret", "new")])


def test_policy_with_a_secret_as_its_parameter_is_warned_about(passing_preview):
    err = passing_preview([*NODES, secret(), *READERS["parameter"][:2]], [objects.named_pod("p")])
    assert "ValidatingAdmissionPolicy/p may decide differently in the cluster" in err


@pytest.mark.parametrize("exists", [False, True])
def test_policy_that_checks_the_update_of_a_secret_is_warned_about(preview_files, exists):
    policy, binding, _ = deepcopy(READERS["old object"])
    del policy["spec"]["paramKind"], binding["spec"]["paramRef"]
    policy["spec"]["validations"] = [{"expression": "object.data == oldObject.data"}]
    result = preview_files([*NODES, policy, binding, *([secret()] if exists else [])], [secret()])
    assert ("ValidatingAdmissionPolicy/p may decide differently in the cluster" in result.stderr) == exists


def test_manifest_without_data_does_not_empty_a_secret_that_was_not_read(passing_preview):
    passing_preview([*NODES, *CONSUMER], [secret(data={}), reading_pod("envFrom", NEEDS_VALUE)])
