"""Property tests that arbitrary policy expressions fail only with handled errors."""

from functools import cache

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apis.admissionregistration.expressions import ExpressionCompiler
from kube32_sim.apis.admissionregistration.literals import rewrite_literals
from kube32_sim.apis.cel.types import BOOL
from tests.support.policies import mutate, mutating_policy, request, stored_deployment
from tests.support.properties import scale_examples

WORDS = [
    *("object", "oldObject", "request.name", "params", "variables.x", "Object", "Object.spec", "JSONPatch"),
    *("spec", "replicas", "op", "path", "value", "metadata", "x", "null", "true", "1", "-1", "1.5", '"a"', "'b'"),
    *("in", "has", "size", "timestamp", "quantity", "map", "optional.none()"),
    *"{}[]():,.?+-*/<!",
    *("==", "&&", "||"),
]
SOURCES = st.lists(st.sampled_from(WORDS), max_size=12).map(" ".join) | st.text(max_size=30)


@cache
def compiler() -> ExpressionCompiler:
    result = ExpressionCompiler(params=True, composed=True)
    result.add_variable("x", "object.spec")
    return result


@given(SOURCES)
def test_arbitrary_source_compiles_or_reports_error(source: str) -> None:
    for patch in (False, True):
        result = compiler().compile(source, returns=(BOOL,), patch=patch)
        assert (result.program is None) == bool(result.compile_error)
    assert len(rewrite_literals(source).checked) == len(source)


PATHS = st.sampled_from(
    ["", "/", "/metadata", "/metadata/labels/a", "/spec/replicas", "/spec/template/x/0", "/spec/-", "x"]
)
VALUES = st.sampled_from(
    ["1", "'a'", "null", "[]", "{}", "[1]", "{'a': 'b'}", "1.5", "true", "object", "timestamp('x')"]
)
OPERATIONS = st.sampled_from(["add", "remove", "replace", "move", "copy", "test", ""])


@pytest.mark.slow
@given(st.lists(st.tuples(OPERATIONS, PATHS, PATHS, VALUES), max_size=3))
@settings(max_examples=scale_examples(50))
def test_arbitrary_json_patch_is_applied_or_denied(operations: list[tuple[str, str, str, str]]) -> None:
    literals = (
        f"JSONPatch{{op: '{op}', path: '{path}', from: '{source}', value: {value}}}"
        for op, path, source, value in operations
    )
    admission = request(stored_deployment(labels={"a": "b"}))
    code = 403
    try:
        mutate(admission, mutating_policy(f"[{', '.join(literals)}]"))
    except ApiError as error:
        code = error.code
    assert code == 403
    assert (admission.obj or {})["metadata"] is not None
