"""Test Accept and Content-Type negotiation."""

import contextlib
import sys
from dataclasses import replace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.field_selectors import parse_field_selector
from kube32_sim.apimachinery.serializer import negotiation
from kube32_sim.apis.builtin import build_builtin_table
from tests.support.strategies import get_type

TABLE_FORM = "application/json;as=Table;v=v1;g=meta.k8s.io"
PARTIAL = "application/json;as=PartialObjectMetadata;v=v1;g=meta.k8s.io"
PROTOBUF = "application/vnd.kubernetes.protobuf"
PROTOBUF_PARTIAL = PARTIAL.replace("application/json", PROTOBUF)
AGGREGATED = "application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList"
OLD_AGGREGATED = AGGREGATED.replace("v=v2;", "v=v2beta1;")


@pytest.mark.parametrize(
    ("accept", "form", "version", "content_type"),
    [
        ("", "object", "", "application/json"),
        ("*/*", "object", "", "application/json"),
        ("application/json, */*", "object", "", "application/json"),
        ("application/yaml", "object", "", "application/yaml"),
        ("text/html,application/json;q=0.9,*/*;q=0.8", "object", "", "application/json"),
        ("application/json;q=0.1,application/yaml", "object", "", "application/yaml"),
        ("application/vnd.kubernetes.protobuf,application/json", "object", "", "application/json"),
        (f"{TABLE_FORM},application/json", "table", "v1", "application/json"),
        (TABLE_FORM.replace("v=v1", "v=v1beta1"), "table", "v1beta1", "application/json"),
        (f"{TABLE_FORM.replace('v=v1', 'v=v2')},application/json", "object", "", "application/json"),
        (f"{TABLE_FORM.replace('Table', 'Chair')},application/json", "object", "", "application/json"),
        (PARTIAL, "partial", "v1", "application/json"),
        (PARTIAL.replace("Metadata", "MetadataList"), "partial-list", "v1", "application/json"),
        ("application/json;stream=watch", "object", "", "application/json"),
        # Unusual headers.
        ("application/yaml;q=x,application/json;q=0.1", "object", "", "application/json"),
        ("application/json;q=0,application/yaml;q=0", "object", "", "application/json"),
        ("application/*,application/yaml", "object", "", "application/yaml"),
        ("application/json ; charset=utf-8", "object", "", "application/json"),
        ("/,application/json/x,,application/yaml", "object", "", "application/yaml"),
        ("application/json;sv=v1", "object", "", "application/json"),
        ("application/json;sv=v2,application/yaml", "object", "", "application/yaml"),
        ('application/json;as="Table";v=v1;g=meta.k8s.io,application/yaml', "object", "", "application/yaml"),
        (f"{TABLE_FORM}=x,application/yaml", "object", "", "application/yaml"),
        # JSON is preferred over protobuf if it is accepted for the same form.
        (PROTOBUF, "object", "", PROTOBUF),
        (f"{PROTOBUF}, */*", "object", "", "application/json"),
        (f"{PROTOBUF},application/yaml", "object", "", PROTOBUF),
        (f"{PROTOBUF};stream=watch", "object", "", PROTOBUF),
        (TABLE_FORM.replace("application/json", PROTOBUF) + ",application/json", "object", "", "application/json"),
        (PROTOBUF_PARTIAL, "partial", "v1", PROTOBUF),
        (f"{PROTOBUF_PARTIAL},{PARTIAL},application/json", "partial", "v1", "application/json"),
        (f"{PROTOBUF_PARTIAL},application/json", "partial", "v1", PROTOBUF),
    ],
)
def test_accept_header_selects_format(accept: str, form: str, version: str, content_type: str) -> None:
    accepted = negotiation.negotiate(accept, collection=True)
    assert (accepted.form, accepted.version, accepted.content_type) == (form, version, content_type)
    assert accepted.encoding == content_type.rpartition("/")[2].replace("vnd.kubernetes.", "")


MEDIAS = "application/json, application/yaml, application/vnd.kubernetes.protobuf"
AVAILABLE = f"406: Not Acceptable\n\nAvailable representations: {MEDIAS}"
STREAMS = ", application/json;stream=watch, application/vnd.kubernetes.protobuf;stream=watch"
ONLY = "only the following media types are accepted: "


@pytest.mark.parametrize(
    ("accept", "collection", "watch", "message"),
    [
        ("text/html", True, False, AVAILABLE + STREAMS),
        ("application/xml, text/csv", True, False, AVAILABLE + STREAMS),
        ("text/html", True, True, AVAILABLE + STREAMS),
        ("image/png", False, False, AVAILABLE),
        ("application/*", False, False, AVAILABLE),
        (TABLE_FORM.replace("v=v1", "v=v2"), True, False, ONLY + MEDIAS),
        ("application/yaml", True, True, ONLY + STREAMS.removeprefix(", ")),
        (TABLE_FORM.replace("application/json", PROTOBUF), True, False, ONLY + MEDIAS),
        (TABLE_FORM.replace("v=v1", "v=v2"), True, True, ONLY + MEDIAS),
        ("application/cbor", False, False, AVAILABLE),
        ("*", False, False, AVAILABLE),
        ("application/json;stream=other", False, False, ONLY + MEDIAS),
    ],
)
def test_unsupported_accept_header_returns_406(accept: str, collection: bool, watch: bool, message: str) -> None:
    with pytest.raises(ApiError) as caught:
        negotiation.negotiate(accept, collection=collection, watch=watch)
    assert (caught.value.code, caught.value.message) == (406, message)


def test_custom_resources_support_protobuf_only_for_metadata() -> None:
    resource_type = replace(build_builtin_table().get_by_kind("", "v1", "Pod"), unstructured=True)
    with pytest.raises(ApiError, match="only the following media types are accepted") as caught:
        negotiation.negotiate(PROTOBUF, resource_type)
    assert caught.value.code == 406
    assert negotiation.negotiate(f"{PROTOBUF},application/json", resource_type) is negotiation.DEFAULT_FORMAT
    assert negotiation.negotiate(PROTOBUF_PARTIAL, resource_type).encoding == "protobuf"
    with pytest.raises(ApiError):
        negotiation.get_body_encoding(PROTOBUF, protobuf=False)


def test_simulator_types_do_not_support_protobuf() -> None:
    resource_type = get_type("sim.kube32.io", "clocks", "v1alpha1")
    with pytest.raises(ApiError):
        negotiation.negotiate(PROTOBUF, resource_type)


def test_all_kubernetes_types_support_protobuf() -> None:
    types = [resource_type for resource_type in build_builtin_table() if not resource_type.group.endswith("kube32.io")]
    assert [resource_type.kind for resource_type in types if not negotiation.supports_protobuf(resource_type)] == []


def test_errors_use_negotiated_encoding() -> None:
    assert negotiation.negotiate_error("application/yaml").encoding == "yaml"
    assert negotiation.negotiate_error(PROTOBUF).encoding == "protobuf"
    for accept in ("", "text/html", "application/json,application/yaml", f"{PROTOBUF},*/*", TABLE_FORM):
        assert negotiation.negotiate_error(accept) is negotiation.DEFAULT_FORMAT, accept


def test_aggregated_discovery_is_negotiated_only_for_v2() -> None:
    both = f"{AGGREGATED},{OLD_AGGREGATED},application/json"
    accepted = negotiation.negotiate_discovery(both, aggregated=True)
    assert (accepted.form, accepted.version, accepted.content_type) == ("discovery", "v2", AGGREGATED)
    old = negotiation.negotiate_discovery(f"{OLD_AGGREGATED},application/json", aggregated=True)
    assert old == negotiation.DEFAULT_FORMAT
    assert negotiation.negotiate_discovery(both, aggregated=False) == negotiation.DEFAULT_FORMAT
    assert negotiation.negotiate_discovery("", aggregated=True) == negotiation.DEFAULT_FORMAT
    with pytest.raises(ApiError):
        negotiation.negotiate_discovery("text/html", aggregated=True)


def test_partial_metadata_form_must_match_list_or_object() -> None:
    resource_type = get_type("", "pods")
    object_format = negotiation.negotiate(PARTIAL)
    list_format = negotiation.negotiate(PARTIAL.replace("Metadata", "MetadataList"))
    negotiation.check_transform(object_format, resource_type, is_list=False)
    negotiation.check_transform(list_format, resource_type, is_list=True)
    with pytest.raises(ApiError, match=r"requested object is a list \(\*core\.PodList\)"):
        negotiation.check_transform(object_format, resource_type, is_list=True)
    with pytest.raises(ApiError, match=r"requested object is not a list \(\*core\.Pod\)"):
        negotiation.check_transform(list_format, resource_type, is_list=False)


@pytest.mark.parametrize(
    ("content_type", "encoding"),
    [
        ("", "json"),
        ("Application/JSON", "json"),
        ("application/json;", "json"),
        ("application/json; charset=utf-8", "json"),
        ('application/json; charset="utf-8"; a=b;', "json"),
        ("application/yaml", "yaml"),
        ("application/yaml;charset=utf-8", "yaml"),
        (PROTOBUF, "protobuf"),
    ],
)
def test_content_type_selects_body_encoding(content_type: str, encoding: str) -> None:
    assert negotiation.get_body_encoding(content_type) == encoding


UNSUPPORTED = ["text/plain", "application/xml", "application/cbor", "application/json, application/yaml"]
MALFORMED = ["application/json; charset", "application/json; charset=", "application/", "json"]


@pytest.mark.parametrize("content_type", UNSUPPORTED + MALFORMED)
def test_other_content_types_return_415(content_type: str) -> None:
    with pytest.raises(ApiError, match="the body of the request was in an unknown format") as caught:
        negotiation.get_body_encoding(content_type)
    assert caught.value.code == 415


@given(st.text(alphabet="aplicton/json*yml;=q.,10 vgs"))
def test_arbitrary_accept_header_raises_only_api_error(accept: str) -> None:
    with contextlib.suppress(ApiError):
        negotiation.negotiate(accept, collection=True)
    negotiation.negotiate_error(accept)


def test_only_the_start_of_a_long_accept_header_is_parsed() -> None:
    assert len(negotiation.parse_accept("*/*," * 4000 + "a/b," * 4000)) == 256


@pytest.mark.parametrize("parse", [negotiation.negotiate_error, negotiation.accepts_status, parse_field_selector])
def test_parser_that_runs_without_credentials_does_not_retain_long_input(parse) -> None:
    text = "a=b," * 2000
    references = sys.getrefcount(text)
    parse(text)
    assert sys.getrefcount(text) == references
