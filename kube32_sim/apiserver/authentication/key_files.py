"""Read the key files for ServiceAccount tokens, in the formats that kube-apiserver accepts."""

from pathlib import Path

from kube32_sim.apimachinery.inputs.pem import load_private_key, load_public_keys
from kube32_sim.apimachinery.inputs.text import read_bytes
from kube32_sim.apis.core.service_account_tokens import SigningKey, VerificationKey
from kube32_sim.options.errors import blame_option


def read_signing_key(path: Path) -> bytes:
    """Return the PEM private key in `--service-account-signing-key-file`. Raise OptionError if it is unusable."""
    with blame_option(f"--service-account-signing-key-file {path}"):
        pem = load_private_key(read_bytes(path, may_time_out=True))
        _ = SigningKey(pem).public_key  # Fail now instead of when the first token is requested.
    return pem


def read_verification_keys(path: Path) -> list[VerificationKey]:
    """Return the public keys of all keys and certificates in a `--service-account-key-file`, or raise OptionError."""
    with blame_option(f"--service-account-key-file {path}"):
        return [VerificationKey(key) for key in load_public_keys(read_bytes(path, may_time_out=True))]
