"""Load PEM certificates and keys. As in Go, comments and blocks of other types may surround them.

Each function takes the content of a file, and raises InputError if that is unusable.
"""

import re
import ssl
import tempfile
import warnings
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import TYPE_CHECKING

from kube32_sim.apimachinery.inputs.text import InputError, decode_chunks

if TYPE_CHECKING:
    from cryptography.hazmat.primitives.asymmetric.types import PublicKeyTypes

_BLOCK_START = re.compile(rb"(?=-----BEGIN )")


def load_certificates(data: bytes) -> bytes:
    """Return only the certificates, in the plain ASCII form that OpenSSL and gRPC accept."""
    from cryptography import x509
    from cryptography.hazmat.primitives.serialization import Encoding

    pem = _convert_to_utf8(data)
    if b"CERTIFICATE-----" not in pem:
        raise InputError("no PEM-encoded certificate found")
    # Some public root CAs have the serial number 0, about which cryptography warns.
    with _convert_errors("certificate"), warnings.catch_warnings(action="ignore"):
        return b"".join(certificate.public_bytes(Encoding.PEM) for certificate in x509.load_pem_x509_certificates(pem))


def load_private_key(data: bytes) -> bytes:
    """Return only the first private key, in the plain ASCII form that OpenSSL and gRPC accept."""
    from cryptography.hazmat.primitives import serialization

    pem = _convert_to_utf8(data)
    if b"PRIVATE KEY-----" not in pem:
        raise InputError("no PEM-encoded private key found")
    with _convert_errors("private key"):
        key = serialization.load_pem_private_key(pem, None)
    return key.private_bytes(
        serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
    )


def load_public_keys(data: bytes) -> list[PublicKeyTypes]:
    """Return the public key of each key and certificate."""
    from cryptography import x509
    from cryptography.hazmat.primitives import serialization

    keys: list[PublicKeyTypes] = []
    for block in _BLOCK_START.split(_convert_to_utf8(data)):
        with _convert_errors("key or certificate"):
            if b"PRIVATE KEY-----" in block:
                keys.append(serialization.load_pem_private_key(block, None).public_key())
            elif b"PUBLIC KEY-----" in block:
                keys.append(serialization.load_pem_public_key(block))
            elif b"CERTIFICATE-----" in block:
                keys.append(x509.load_pem_x509_certificate(block).public_key())
    if not keys:
        raise InputError("no PEM-encoded key or certificate found")
    return keys


def _convert_to_utf8(data: bytes) -> bytes:
    """The blocks are ASCII, so the encoding of a comment between them does not matter."""
    return "".join(decode_chunks([data], errors="replace")).encode()


@contextmanager
def _convert_errors(subject: str) -> Iterator[None]:
    from cryptography.exceptions import UnsupportedAlgorithm
    from cryptography.x509 import InvalidVersion

    try:
        yield
    except TypeError:  # how cryptography asks for a password
        raise InputError("encrypted keys are not supported") from None
    except ValueError, InvalidVersion, UnsupportedAlgorithm:
        raise InputError(f"the {subject} is malformed") from None


def trust_certificates(context: ssl.SSLContext, data: bytes) -> None:
    """Add certificates to those that a context trusts. As in Go, each is trusted even if its issuer is not."""
    context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
    context.load_verify_locations(cadata=load_certificates(data).decode())


def load_key_pair(context: ssl.SSLContext, chain: bytes, key: bytes) -> None:
    """Load a certificate chain and its key into a context, which the `ssl` module can do only from a file."""
    pair = load_certificates(chain) + load_private_key(key)
    # Windows cannot reopen a NamedTemporaryFile while it is open. Only this user can enter the directory.
    with tempfile.TemporaryDirectory(prefix="kube32-sim-") as directory:
        path = Path(directory, "key-pair.pem")
        path.write_bytes(pair)
        try:
            context.load_cert_chain(path)
        except ssl.SSLError as error:
            is_mismatch = error.reason in ("KEY_VALUES_MISMATCH", "KEY_TYPE_MISMATCH", "NO_CERTIFICATE_ASSIGNED")
            raise InputError("the key does not match the certificate" if is_mismatch else str(error)) from None
