"""Test the headers of responses."""

from kube32_sim.apiserver.endpoints.responses import MAX_TOTAL_WARNING_LENGTH, MAX_WARNING_LENGTH, build_response


def test_total_warning_header_size_is_limited() -> None:
    few = build_response(b"", warnings=["a" * 1000, "b"]).headers.getall("Warning")
    assert few == [f'299 - "{"a" * 1000}"', '299 - "b"']
    many = build_response(b"", warnings=[f"{number:04}" * 250 for number in range(5000)]).headers.getall("Warning")
    assert len(many) == MAX_TOTAL_WARNING_LENGTH // MAX_WARNING_LENGTH
