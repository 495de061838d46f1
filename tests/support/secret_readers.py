"""Build a Secret, and manifests that try to make a preview print its value."""

import json
from base64 import b64encode

from kube32_sim.apimachinery.leniency import LAST_APPLIED
from kube32_sim.apimachinery.types import JsonObject
from tests.support import objects, policies

PASSWORD = "hunter2-s3cr3t"
ENCODED_PASSWORD = b64encode(PASSWORD.encode()).decode()
MOUNT = {"volumeMounts": [{"name": "db", "mountPath": "/db"}]}


def secret(**fields: object) -> JsonObject:
    metadata = {"name": "db", "namespace": "default"}
    return {"apiVersion": "v1", "kind": "Secret", "metadata": metadata, "data": {"P": ENCODED_PASSWORD}, **fields}


def applied(manifest: JsonObject) -> JsonObject:
    """Return an object with the copies of its manifest that kubectl and kapp keep."""
    annotations = dict.fromkeys((LAST_APPLIED, "kapp.k14s.io/original"), json.dumps(manifest))
    return {**manifest, "metadata": {**manifest["metadata"], "annotations": annotations}}


def reading_pod(source: str, probe: str, *, optional: bool = False) -> JsonObject:
    """Build a pod whose readiness probe gets the key `P` as `$P`, from a "variable", "envFrom" or a "volume"."""
    reference = {"name": "db", "optional": optional}
    fields = {
        "variable": {"env": [{"name": "P", "valueFrom": {"secretKeyRef": {**reference, "key": "P"}}}]},
        "envFrom": {"envFrom": [{"secretRef": reference}]},
        "volume": MOUNT,
    }[source]
    volumes = []
    if source == "volume":
        volumes = [{"name": "db", "secret": {"secretName": "db", "optional": optional}}]
        probe = f"P=$(cat /db/P); {probe}"
    readiness = {"exec": {"command": ["sh", "-c", probe]}}
    container = objects.container(image="busybox", command=["sleep", "infinity"], readinessProbe=readiness, **fields)
    return objects.named_pod(source.lower(), containers=[container], volumes=volumes)


def _printing_policy(expression: str) -> list[JsonObject]:
    """Build a policy that denies an update of the Secret with `expression` as its message, and such an update."""
    validation = {"expression": "false", "messageExpression": f"'found ' + {expression}"}
    rule = {"operations": ["UPDATE"], "apiGroups": [""], "apiVersions": ["v1"], "resources": ["secrets"]}
    policy = policies.policy(validation, rules=[rule], paramKind={"apiVersion": "v1", "kind": "Secret"})
    binding = policies.binding(paramRef=policies.params_of("db", namespace="default"))
    version = "admissionregistration.k8s.io/v1"
    return [
        {"apiVersion": version, "kind": "ValidatingAdmissionPolicy", **policy},
        {"apiVersion": version, "kind": "ValidatingAdmissionPolicyBinding", **binding},
        secret(data={}),
    ]


POD_SOURCES = ("variable", "envFrom", "volume")
READERS = {
    **{source: [reading_pod(source, "echo $P; exit 1")] for source in POD_SOURCES},
    "parameter": _printing_policy("string(params.data.P)"),
    "old object": _printing_policy("string(oldObject.data.P)"),
    "kubectl's annotation": _printing_policy(f"params.metadata.annotations['{LAST_APPLIED}']"),
    "other annotation": _printing_policy("params.metadata.annotations['kapp.k14s.io/original']"),
}


def assert_hides_password(reader: str, output: str) -> None:
    """Check that the manifests of a reader were previewed, and that the output lacks the password."""
    evidence = reader.lower() if reader in POD_SOURCES else "denied request: found "
    assert evidence in output
    assert PASSWORD not in output
    assert ENCODED_PASSWORD not in output
