"""The projected volume through which ServiceAccount admission gives a pod its API credentials."""

from __future__ import annotations

from kube32_sim.apimachinery.types import JsonObject

TOKEN_VOLUME_PREFIX = "kube-api-access-"
TOKEN_MOUNT_PATH = "/var/run/secrets/kubernetes.io/serviceaccount"


def build_token_volume(name: str) -> JsonObject:
    """Return the volume with the token, the cluster's CA certificate and the pod's namespace, with its defaults."""
    namespace_field = {"apiVersion": "v1", "fieldPath": "metadata.namespace"}
    sources = [
        {"serviceAccountToken": {"expirationSeconds": 3607, "path": "token"}},
        {"configMap": {"name": "kube-root-ca.crt", "items": [{"key": "ca.crt", "path": "ca.crt"}]}},
        {"downwardAPI": {"items": [{"path": "namespace", "fieldRef": namespace_field}]}},
    ]
    return {"name": name, "projected": {"sources": sources, "defaultMode": 0o644}}
