"""Read the key files for ServiceAccount tokens, in the formats that kube-apiserver accepts."""

from __future__ import annotations

import re
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from kube32_sim.apimachinery.util.special_files import read_with_timeout
from kube32_sim.apis.core.service_account_tokens import SigningKey, VerificationKey
from kube32_sim.options import OptionError

_PEM_BLOCK = rb"(?s)-----BEGIN ([A-Z ]*(?:CERTIFICATE|KEY))-----.*?-----END \1-----"


def read_signing_key(path: Path) -> bytes:
    """Return the PEM private key in `--service-account-signing-key-file`. Raise OptionError if it is unusable."""
    with _naming_errors(f"--service-account-signing-key-file {path}"):
        pem = read_with_timeout(path)
        if b"PRIVATE KEY-----" not in pem:
            raise ValueError("no PEM-encoded private key found")
        _load_public_key("PRIVATE KEY", pem)  # Fail now instead of when the first token is requested.
    return pem


def read_verification_keys(path: Path) -> list[VerificationKey]:
    """Return the public keys of all keys and certificates in a `--service-account-key-file`, or raise OptionError."""
    with _naming_errors(f"--service-account-key-file {path}"):
        blocks = re.finditer(_PEM_BLOCK, read_with_timeout(path))
        keys = [_load_public_key(block[1].decode(), block[0]) for block in blocks]
        if not keys:
            raise ValueError("no PEM-encoded key or certificate found")
    return keys


def _load_public_key(block_type: str, pem: bytes) -> VerificationKey:
    # A late import saves about 50 ms for servers without key files.
    from cryptography import x509
    from cryptography.hazmat.primitives.serialization import load_pem_public_key

    if block_type.endswith("PRIVATE KEY"):
        return SigningKey(pem).public_key
    if block_type.endswith("PUBLIC KEY"):
        return VerificationKey(load_pem_public_key(pem))
    return VerificationKey(x509.load_pem_x509_certificate(pem).public_key())


@contextmanager
def _naming_errors(option: str) -> Iterator[None]:
    try:
        yield
    except OSError as error:
        raise OptionError(f"{option}: {error.strerror}") from error
    except (TypeError, ValueError) as error:  # An encrypted key causes a TypeError.
        raise OptionError(f"{option}: {error}") from error
