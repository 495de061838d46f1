"""The projected volume through which ServiceAccount admission gives a pod its API credentials."""

from kube32_sim.apimachinery.types import JsonObject

TOKEN_VOLUME_PREFIX = "kube-api-access-"
TOKEN_MOUNT_PATH = "/var/run/secrets/kubernetes.io/serviceaccount"


def should_mount_token(spec: JsonObject, account: JsonObject) -> bool:
    """Return the pod's `automountServiceAccountToken`, or else the account's. The default is true."""
    for source in (spec, account):
        if source.get("automountServiceAccountToken") is not None:
            return bool(source["automountServiceAccountToken"])
    return True


def build_token_volume(name: str) -> JsonObject:
    """Return the volume with the token, the cluster's CA certificate and the pod's namespace, with its defaults."""
    namespace_field = {"apiVersion": "v1", "fieldPath": "metadata.namespace"}
    sources = [
        {"serviceAccountToken": {"expirationSeconds": 3607, "path": "token"}},
        {"configMap": {"name": "kube-root-ca.crt", "items": [{"key": "ca.crt", "path": "ca.crt"}]}},
        {"downwardAPI": {"items": [{"path": "namespace", "fieldRef": namespace_field}]}},
    ]
    return {"name": name, "projected": {"sources": sources, "defaultMode": 0o644}}
