"""The markers with which a copy of a cluster tells its kubelets what it does not know about a Secret or ConfigMap."""

from base64 import b64encode

UNKNOWN_VALUE = b64encode(b'{"sim.kube32.io/value":"unknown"}').decode()
"""Stands for a value in `data`. It encodes a JSON object, which is valid in every type of Secret."""

UNKNOWN_KEYS = "unknown-keys.sim.kube32.io"
"""A key in `data`, which means that the real object may have more keys than this one."""
