"""Validators handle megabyte-sized strings without catastrophic backtracking."""

from base64 import b64encode

from kube32_sim.apis.admissionregistration.expressions import ExpressionCompiler
from kube32_sim.apis.core.config_validation import get_secret_warnings
from kube32_sim.apis.core.pod.validation.env import validate_env
from kube32_sim.apis.core.pod.validation.volume_sources import BAD_INITIATOR_MSG
from tests.support.pod_validation import pod_errors


def test_very_long_invalid_iqn_is_rejected() -> None:
    source = {"targetPortal": "1.2.3.4", "iqn": "iqn.2001-04.a" * 80_000, "lun": 1}
    assert BAD_INITIATOR_MSG in pod_errors(volumes=[{"name": "v", "iscsi": source}])[0]


def test_many_unterminated_pem_blocks_are_ignored() -> None:
    data = {"tls.crt": b64encode(b"-----BEGIN A-----\n" * 60_000).decode(), "tls.key": ""}
    assert "failed to find any PEM data" in get_secret_warnings({"type": "kubernetes.io/tls", "data": data})[0]


def test_nested_pem_blocks_are_skipped() -> None:
    lines = ("BEGIN A", "BEGIN B", "END A", "BEGIN B", "END B", "BEGIN C")
    data = {"tls.crt": b64encode("\n".join(f"-----{line}-----" for line in lines).encode()).decode()}
    assert "following types: [A B]" in get_secret_warnings({"type": "kubernetes.io/tls", "data": data})[0]


def test_very_long_field_path_is_rejected() -> None:
    variable = {"name": "A", "valueFrom": {"fieldRef": {"apiVersion": "v1", "fieldPath": "['.']" * 200_000 + "!"}}}
    (error,) = validate_env([variable], "env")
    assert "field label not supported" in str(error)


def test_subscript_key_starts_at_first_bracket() -> None:
    variable = {"name": "A", "valueFrom": {"fieldRef": {"apiVersion": "v1", "fieldPath": "metadata.labels['a['b']"}}}
    (error, *_) = validate_env([variable], "env")
    assert "a['b" in str(error)
    assert "does not support subscript" not in str(error)


def test_cel_reports_compile_errors_despite_very_long_tokens_and_whitespace() -> None:
    scope = ExpressionCompiler(composed=True)
    assert "undeclared reference to 'x'" in scope.compile(f"'{'a' * 90_000}!' == x.y").compile_error
    assert scope.compile("variables." + " " * 90_000 + "?").compile_error
