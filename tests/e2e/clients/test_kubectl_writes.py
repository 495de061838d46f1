"""Write commands of each kubectl version: create, apply, diff, patch, edit, replace and delete."""

import json
import re

import pytest

from tests.support.manifests import POD_WITH_UNKNOWN_FIELD, SETTINGS, WEB

pytestmark = pytest.mark.slow


def test_create_generators_produce_valid_objects(kubectl, namespace):
    for command in (
        "deployment web --image=web:1 --replicas=2 --port=80",
        "configmap settings --from-literal=a=b",
        "secret generic key --from-literal=a=b",
        "secret docker-registry pull --docker-username=a --docker-password=b --docker-email=c@example.com",
        "service clusterip inside --tcp=80:8080",
        "service nodeport outside --tcp=80 --node-port=0",
        "service loadbalancer balanced --tcp=80",
        "service externalname elsewhere --external-name=other.example",
        "quota few --hard=pods=20,configmaps=5",
        "role reader --verb=get,list --resource=pods,deployments.apps",
        "rolebinding readers --role=reader --user=ann",
        "serviceaccount keeper",
        "cronjob often --image=a:1 --schedule=@hourly",
        "poddisruptionbudget one --selector=app=web --min-available=1",
    ):
        assert re.search(r"/\S+ created\n$", kubectl("create", *command.split())), command
    assert kubectl.get_field("deploy/web", ".spec.replicas") == "2"
    warning = kubectl.stderr_of("create", "ingress", "door", "--rule=web.example/*=inside:80")
    assert warning.startswith("Warning: kube32-sim stores ")
    kubectl("create", "job", "once", "--image=once:1", "--", "sleep", "1")
    kubectl("create", "job", "--from=cronjob/often", "now")
    assert kubectl("create", "token", "keeper").count(".") == 2
    for command in (f"namespace {namespace}-2", f"clusterrole {namespace} --verb=get --resource=nodes",
                 f"clusterrolebinding {namespace} --clusterrole={namespace} --group=g",
                 f"priorityclass {namespace} --value=5"):  # fmt: skip
        kubectl("create", *command.split())
    kubectl.stderr_of("delete", "namespace", f"{namespace}-2", "--wait=false")
    kubectl.stderr_of("delete", "clusterrole,clusterrolebinding,priorityclass", namespace)
    dry = kubectl("create", "deployment", "x", "--image=x", "--dry-run=client", "-o", "yaml")
    assert "image: x" in dry
    other = SETTINGS.replace("name: settings", "name: other")
    assert "uid: " in kubectl("create", "-f", "-", "--dry-run=server", "-o", "yaml", stdin=other)
    assert kubectl("get", "cm/other", "--ignore-not-found") == ""


def test_create_and_replace_succeed_or_report_api_errors(kubectl):
    assert kubectl("create", "-f", "-", stdin=SETTINGS) == "configmap/settings created\n"
    assert "(AlreadyExists)" in kubectl.fails("create", "-f", "-", stdin=SETTINGS)
    changed = SETTINGS.replace('"2"', '"3"')
    assert kubectl("replace", "-f", "-", stdin=changed) == "configmap/settings replaced\n"
    assert kubectl.get_field("cm/settings", ".data.b") == "3"
    kubectl("replace", "--force", "--grace-period=0", "-f", "-", stdin=SETTINGS)
    assert kubectl.get_field("cm/settings", ".data.b") == "2"
    assert "(NotFound)" in kubectl.fails("replace", "-f", "-", stdin=SETTINGS.replace("name: settings", "name: none"))
    current = kubectl.json("get", "cm/settings")
    current["metadata"]["resourceVersion"] = "1"
    assert "(Conflict)" in kubectl.fails("replace", "-f", "-", stdin=json.dumps(current))


def test_apply_creates_updates_and_prunes(kubectl):
    assert kubectl("apply", "-f", "-", stdin=WEB) == "deployment.apps/web created\n"
    assert kubectl("apply", "-f", "-", stdin=WEB) == "deployment.apps/web unchanged\n"
    kubectl("scale", "deploy/web", "--replicas=2")
    without_b = WEB.replace(', {name: B, value: "2"}', "").replace("  replicas: 1\n", "")
    assert kubectl("apply", "--dry-run=server", "-f", "-", stdin=without_b).endswith("(server dry run)\n")
    assert kubectl("apply", "--dry-run=client", "-f", "-", stdin=without_b).endswith("(dry run)\n")
    assert kubectl("apply", "-f", "-", stdin=without_b) == "deployment.apps/web configured\n"
    spec = kubectl.json("get", "deploy/web")["spec"]
    assert spec["template"]["spec"]["containers"][0]["env"] == [{"name": "A", "value": "1"}]
    assert spec["replicas"] == 1
    without_side = without_b.replace('      - {name: side, image: "side:1"}\n', "")
    kubectl("apply", "-f", "-", stdin=without_side)
    names = kubectl.get_field("deploy/web", ".spec.template.spec.containers[*].name")
    assert names == "web"
    assert "image: web:1" in kubectl("apply", "view-last-applied", "deploy/web")
    kubectl("apply", "-f", "-", stdin=SETTINGS)
    flag = "--prune-allowlist" if kubectl.minor >= 26 else "--prune-whitelist"  # It was renamed in 1.26.
    kinds = (f"{flag}=core/v1/ConfigMap", f"{flag}=apps/v1/Deployment")
    pruned = kubectl.run("apply", "--prune", "-l", "set=one", *kinds, "-f", "-", stdin=SETTINGS)
    assert "deployment.apps/web pruned" in pruned.stdout
    assert "configmap/settings unchanged" in pruned.stdout


def test_diff_shows_changed_and_new_objects(kubectl):
    kubectl("apply", "-f", "-", stdin=WEB)
    kubectl("rollout", "status", "deploy/web")  # kubectl diff retries while the object is changing.
    assert kubectl("diff", "-f", "-", stdin=WEB) == ""
    result = kubectl.run("diff", "-f", "-", stdin=WEB.replace("web:1", "web:2"))
    assert (result.returncode, result.stderr) == (1, ""), result
    assert [line[1:].strip(" -") for line in result.stdout.splitlines() if "image: web" in line] == [
        "image: web:1", "image: web:2",
    ]  # fmt: skip
    result = kubectl.run("diff", "-f", "-", stdin=SETTINGS)
    assert (result.returncode, result.stderr) == (1, "")
    assert "+kind: ConfigMap" in result.stdout


def test_validate_flag_controls_unknown_field_handling(kubectl):
    by_kubectl = 'unknown field "imag" in io.k8s.api.core.v1.Container'
    by_server = 'strict decoding error: unknown field "spec.containers[0].imag"'
    for mode in ("--validate=strict", "--validate=true", "--validate"):
        error = kubectl.fails("apply", mode, "-f", "-", stdin=POD_WITH_UNKNOWN_FIELD)
        assert (by_server in error) or (kubectl.minor < 27 and by_kubectl in error), error
    warned = kubectl.stderr_of("apply", "--validate=warn", "-f", "-", stdin=POD_WITH_UNKNOWN_FIELD)
    assert warned == 'Warning: unknown field "spec.containers[0].imag"\n'
    kubectl("replace", "--validate=ignore", "--force", "--grace-period=0", "-f", "-", stdin=POD_WITH_UNKNOWN_FIELD)
    error = kubectl.fails(
        "create", "-f", "-", stdin=POD_WITH_UNKNOWN_FIELD.replace(", imag: b", "").replace("name: a,", "name: A,")
    )
    assert 'spec.containers[0].name: Invalid value: "A"' in error


def test_patch_supports_all_patch_types(kubectl):
    kubectl("create", "-f", "-", stdin=WEB)
    strategic = '{"spec":{"template":{"spec":{"containers":[{"name":"web","image":"web:2"}]}}}}'
    assert kubectl("patch", "deploy/web", "-p", strategic) == "deployment.apps/web patched\n"
    images = "jsonpath={.spec.template.spec.containers[*].image}"
    assert kubectl("get", "deploy/web", "-o", images) == "web:2 side:1"
    kubectl("patch", "deploy/web", "--type=merge", "-p", '{"metadata":{"labels":{"set":null,"x":"y"}}}')
    assert json.loads(kubectl.get_field("deploy/web", ".metadata.labels")) == {"x": "y"}
    steps = '[{"op":"test","path":"/spec/replicas","value":1},{"op":"replace","path":"/spec/replicas","value":2}]'
    kubectl("patch", "deploy/web", "--type=json", "-p", steps)
    assert kubectl.fails("patch", "deploy/web", "--type=json", "-p", steps).startswith("The request is invalid")
    kubectl("patch", "deploy/web", "--subresource=scale", "--type=merge", "-p", '{"spec":{"replicas":1}}')
    assert kubectl.get_field("deploy/web", ".spec.replicas") == "1"
    error = kubectl.fails("patch", "deploy/web", "-p", '{"spec":{"replicas":-1}}')
    assert 'The Deployment "web" is invalid: spec.replicas: Invalid value' in error


def test_edit_saves_changes_from_editor(kubectl, tmp_path):
    kubectl("create", "-f", "-", stdin=SETTINGS)
    editor = tmp_path / "editor"
    editor.write_text('#!/bin/sh\nsed -i \'s/b: "2"/b: "3"/\' "$1"\n')
    editor.chmod(0o755)
    assert kubectl("edit", "cm/settings", KUBE_EDITOR=str(editor)) == "configmap/settings edited\n"
    assert kubectl.get_field("cm/settings", ".data.b") == "3"
    assert "no changes made" in kubectl.run("edit", "cm/settings", KUBE_EDITOR="true").stderr


def test_label_and_annotate_update_metadata(kubectl):
    kubectl("create", "-f", "-", stdin=SETTINGS)
    assert kubectl("patch", "cm/settings", "-p", '{"data":{"a":"1"}}').endswith(" patched (no change)\n")
    assert kubectl("label", "cm/settings", "x=y") == "configmap/settings labeled\n"
    assert "--overwrite is false" in kubectl.fails("label", "cm/settings", "x=z")
    kubectl("label", "cm", "--all", "x=z", "set-", "--overwrite")
    kubectl("annotate", "cm", "-l", "x=z", "told=this")
    metadata = kubectl.json("get", "cm/settings")["metadata"]
    assert metadata["labels"] == {"x": "z"}
    assert metadata["annotations"] == {"told": "this"}
    assert "a valid label must be" in kubectl.fails("label", "cm/settings", "x=!")


def test_delete_supports_dry_run_cascade_and_force(kubectl, namespace):
    kubectl("create", "-f", "-", stdin=SETTINGS)
    kubectl("create", "-f", "-", stdin=WEB)
    kubectl("rollout", "status", "deploy/web")
    for mode, suffix in (("client", "(dry run)"), ("server", "(server dry run)")):
        assert kubectl("delete", "cm/settings", f"--dry-run={mode}").strip().endswith(suffix)
    assert kubectl("delete", "-f", "-", stdin=SETTINGS).startswith('configmap "settings" deleted')
    assert "(NotFound)" in kubectl.fails("delete", "-f", "-", stdin=SETTINGS)
    assert kubectl("delete", "cm/settings", "--ignore-not-found") == ""
    kubectl("delete", "deploy/web", "--cascade=orphan")
    pods = kubectl("get", "pods", "-l", "app=web", "-o", "name").split()
    assert len(pods) == 1
    forced = kubectl.stderr_of("delete", pods[0], "--grace-period=0", "--force")
    assert "mmediate deletion does not wait" in forced
    kubectl("create", "-f", "-", stdin=WEB)
    kubectl("delete", "deployments", "--all", "--cascade=foreground")
    kubectl("delete", "all,cm,secret", "-l", "app=web")
    assert kubectl.stderr_of("get", "pods") == f"No resources found in {namespace} namespace.\n"


def test_kustomization_can_be_applied_and_deleted(kubectl, tmp_path):
    (tmp_path / "settings.yaml").write_text(SETTINGS)
    (tmp_path / "kustomization.yaml").write_text(
        "resources: [settings.yaml]\nnamePrefix: my-\nconfigMapGenerator: [{name: made, literals: [a=b]}]\n"
    )
    output = kubectl("apply", "-k", str(tmp_path))
    assert "configmap/my-settings created" in output
    assert re.search(r"configmap/my-made-\w+ created", output)
    assert kubectl("apply", "-k", str(tmp_path)).count(" unchanged\n") == 2
    kubectl("delete", "-k", str(tmp_path))
