"""`kubectl apply --server-side` in each version: field ownership, conflicts and migration."""

import json
import re

import pytest

from tests.support.kubectl import Kubectl
from tests.support.manifests import POD_WITH_UNKNOWN_FIELD, SETTINGS, WEB


def apply_on_server(kubectl: Kubectl, manifest: str, *options: str) -> str:
    return kubectl("apply", "--server-side", *options, "-f", "-", stdin=manifest)


@pytest.mark.slow
def test_server_side_apply_tracks_ownership_and_conflicts(kubectl):
    for _ in range(2):
        assert apply_on_server(kubectl, WEB) == "deployment.apps/web serverside-applied\n"
    deployment = kubectl.json("get", "deploy/web", "--show-managed-fields")
    applied = [entry for entry in deployment["metadata"]["managedFields"] if entry["operation"] == "Apply"]
    assert [entry["manager"] for entry in applied] == ["kubectl"]
    env = applied[0]["fieldsV1"]["f:spec"]["f:template"]["f:spec"]["f:containers"]['k:{"name":"web"}']["f:env"]
    assert set(env) == {'k:{"name":"A"}', 'k:{"name":"B"}'}

    other = WEB.replace("web:1", "web:2")
    error = kubectl.fails("apply", "--server-side", "--field-manager=other", "-f", "-", stdin=other)
    assert 'conflict with "kubectl": .spec.template.spec.containers[name="web"].image' in error
    assert "--force-conflicts" in error
    apply_on_server(kubectl, other, "--field-manager=other", "--force-conflicts")
    assert 'conflict with "other"' in kubectl.fails("apply", "--server-side", "-f", "-", stdin=WEB)

    apply_on_server(kubectl, other.replace(', {name: B, value: "2"}', ""), "--field-manager=other")
    both = kubectl.get_field("deploy/web", ".spec.template.spec.containers[0].env[*].name")
    assert both == "A B"  # The first manager still owns B.
    apply_on_server(kubectl, other.replace(', {name: B, value: "2"}', ""))
    remaining = kubectl.get_field("deploy/web", ".spec.template.spec.containers[0].env[*].name")
    assert remaining == "A"
    assert apply_on_server(kubectl, SETTINGS, "--dry-run=server").endswith("(server dry run)\n")
    assert kubectl("get", "cm/settings", "--ignore-not-found") == ""


@pytest.mark.slow
def test_client_side_applied_object_migrates_to_server_side_apply(kubectl):
    kubectl("apply", "-f", "-", stdin=SETTINGS)
    apply_on_server(kubectl, SETTINGS.replace(', b: "2"', ""))
    data = kubectl.json("get", "cm/settings")["data"]
    output = kubectl("get", "cm/settings", "-o", "json", "--show-managed-fields")
    managers = {entry["manager"]: entry["operation"] for entry in json.loads(output)["metadata"]["managedFields"]}
    assert managers.pop("kubectl") == "Apply"
    if kubectl.minor < 26:  # Older kubectl does not migrate its managed fields, so b keeps its owner.
        assert data == {"a": "1", "b": "2"}
        assert managers == {"kubectl-client-side-apply": "Update"}
    else:
        assert data == {"a": "1"}
        assert managers == {"kubectl-last-applied": "Apply"}


def test_server_side_apply_rejects_unknown_field(kubectl):
    error = kubectl.fails("apply", "--server-side", "-f", "-", stdin=POD_WITH_UNKNOWN_FIELD)
    assert '.spec.containers[name="a"].imag: field not declared in schema' in error


def test_server_side_diff_shows_changed_image(kubectl):
    apply_on_server(kubectl, WEB)
    result = kubectl.run("diff", "--server-side", "-f", "-", stdin=WEB.replace("web:1", "web:2"))
    assert (result.returncode, result.stderr) == (1, ""), result
    changed = [line[1:].strip(" -") for line in result.stdout.splitlines() if re.match(r"[-+] .*image: ", line)]
    assert changed == ["image: web:1", "image: web:2"]
    assert kubectl("diff", "--server-side", "-f", "-", stdin=WEB) == ""
