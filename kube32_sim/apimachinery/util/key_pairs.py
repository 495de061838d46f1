"""Load a certificate and its private key from memory, which the `ssl` module cannot do."""

from __future__ import annotations

import ssl
import tempfile
from pathlib import Path


def load_key_pair(context: ssl.SSLContext, chain: bytes, key: bytes) -> None:
    """Load a PEM certificate chain and its key into a context. Raise `ssl.SSLError` unless they are a valid pair."""
    # Windows cannot reopen a NamedTemporaryFile while it is open. Only this user can enter the directory.
    with tempfile.TemporaryDirectory(prefix="kube32-sim-") as directory:
        path = Path(directory, "key-pair.pem")
        path.write_bytes(chain + b"\n" + key)
        context.load_cert_chain(path)
