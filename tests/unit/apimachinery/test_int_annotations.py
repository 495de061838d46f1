"""Test that integers in annotations are parsed as Go parses an int64."""

import pytest
from kube32_controllers.upstream.job.pods import INDEX_ANNOTATION, get_completion_index

from kube32_sim.apimachinery.meta import parse_int_annotation


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        (str(2**63 - 1), 2**63 - 1),
        ("+1", 1),
        ("0" * 5000 + "7", 7),
        *((text, None) for text in (str(2**63), "-1", "", " 1", "1_0", "\u0661")),
    ],
    ids=lambda value: str(value)[:20],
)
def test_annotation_is_non_negative_int64(text, expected):
    pod = {"metadata": {"annotations": {INDEX_ANNOTATION: text}}}
    assert parse_int_annotation(pod, INDEX_ANNOTATION) == expected
    assert get_completion_index(pod) == expected
