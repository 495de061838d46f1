"""Replies of webhooks, and what kube-apiserver 1.34 makes of each. A conformance test confirms the expectations."""

import base64
import json
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from itertools import chain, repeat

from aiohttp import web

from kube32_sim.apimachinery.types import JsonObject
from tests.support.webhook import ReviewHandler, WebhookServer, rule

Interruption = tuple[int, Mapping[str, str]]
"""The status and the headers of a response that holds no review."""


@dataclass(frozen=True)
class Reply:
    """A successful reply with some changes.

    Attributes:
        error: A part of the API server's error message, or None if it accepts the reply.
        version: The review version that the webhook asks for.
        response: Fields that are set in `response`.
        review: Fields that are set at the top level. None removes one.
        first: The responses to the first calls.
        labels: The labels that an admitted object has gained.
    """

    error: str | None = None
    version: str = "v1"
    response: JsonObject = field(default_factory=dict)
    review: JsonObject = field(default_factory=dict)
    first: Sequence[Interruption] = ()
    status: int = 200
    encoding: str = "utf-8"
    labels: Mapping[str, str] = field(default_factory=dict)

    def build_handler(self, server: WebhookServer) -> ReviewHandler:
        interruptions = chain(self.first, repeat(None))

        def handle(request: JsonObject) -> web.Response:
            if interruption := next(interruptions):
                return web.Response(status=interruption[0], headers=interruption[1])
            converted = [{**obj, "apiVersion": request["desiredAPIVersion"]} for obj in request.get("objects", ())]
            success = {"result": {"status": "Success"}, "convertedObjects": converted} if converted else {}
            response = {"uid": request["uid"], "allowed": True, **success, **self.response}
            review = {**server.bodies[-1], "response": response, **self.review}
            text = json.dumps({name: value for name, value in review.items() if value is not None})
            return web.Response(status=self.status, body=text.encode(self.encoding), content_type="application/json")

        return handle


def _patch(patch: object, **fields: object) -> JsonObject:
    return {"patchType": "JSONPatch", "patch": patch, **fields}


_ADD_LABEL = b'[{"op": "add", "path": "/metadata/labels/patched", "value": "by-a-patch-of-more-than-one-line"}]'
_WRAPPED = base64.encodebytes(_ADD_LABEL).decode()
_PATCHED = {"patched": "by-a-patch-of-more-than-one-line"}
_BUSY: Interruption = (429, {"Retry-After": "0"})
_MOVED: Interruption = (307, {"Location": "/hook?moved"})
_TOO_MANY = "the server has received too many requests and has asked us to try again later"
_STATUS = {"apiVersion": "v1", "kind": "Status", "status": "Failure", "message": "out of order"}

_COMMON = {
    "plain": Reply(),
    "byte order mark": Reply(encoding="utf-8-sig"),
    "v1beta1 without kind": Reply(version="v1beta1", review={"kind": None}),
    "v1beta1 without kind and apiVersion": Reply(version="v1beta1", review={"kind": None, "apiVersion": None}),
    "v1beta1 with another uid": Reply(version="v1beta1", response={"uid": "other"}),
    "v1beta1 with another kind": Reply('no kind "Other" is registered', version="v1beta1", review={"kind": "Other"}),
    "v1 without kind": Reply("k8s.io/v1, Kind=", review={"kind": None}),
    "v1 without apiVersion": Reply("Review, got /, Kind=", review={"apiVersion": None}),
    "kind is a number": Reply("cannot unmarshal number into Go struct field .kind of type string", review={"kind": 1}),
    "uid is a number": Reply("Response.response.uid of type types.UID", version="v1beta1", response={"uid": 1}),
    "request is a string": Reply("Review.request of type v1.", review={"request": "x"}),
    "Status instead of a review": Reply("converting (v1.Status) to (v1.", review=_STATUS),
    "Status with 500": Reply(": out of order", review=_STATUS, status=500),
    "307": Reply(first=[_MOVED]),
    "308": Reply(first=[(308, {"Location": "hook"})]),
    "9 redirects": Reply(first=[_MOVED] * 9),
    "10 redirects": Reply("stopped after 10 redirects", first=[_MOVED] * 10),
    "307 without Location": Reply("the server responded with the status code 307", first=[(307, {})]),
    "10 times 429": Reply(first=[_BUSY] * 10),
    "11 times 429": Reply(_TOO_MANY, first=[_BUSY] * 11),
    "429 after a redirect": Reply(first=[_MOVED, _BUSY, _MOVED]),
    "429 without Retry-After": Reply(_TOO_MANY, first=[(429, {})]),
    "429 with a date": Reply(_TOO_MANY, first=[(429, {"Retry-After": "Wed, 21 Oct 2015 07:28:00 GMT"})]),
    "503 with Retry-After": Reply(first=[(503, {"Retry-After": "0"})]),
    "409 with Retry-After": Reply("the server reported a conflict", first=[(409, {"Retry-After": "0"})]),
}
ADMISSION_REPLIES = _COMMON | {
    "v1 for v1beta1": Reply(
        "converting (v1.AdmissionReview) to (v1beta1.AdmissionReview): unknown conversion",
        version="v1beta1",
        review={"apiVersion": "admission.k8s.io/v1"},
    ),
    "patch with line breaks": Reply(response=_patch(_WRAPPED), labels=_PATCHED),
    "patch with CRLF": Reply(response=_patch(_WRAPPED.replace("\n", "\r\n")), labels=_PATCHED),
    "patch as an array of bytes": Reply(response=_patch(list(_ADD_LABEL)), labels=_PATCHED),
    "patch with spaces": Reply("illegal base64 data at input byte 76", response=_patch(_WRAPPED.replace("\n", " "))),
    "patch not encoded": Reply("response.patch of type uint8", response=_patch(json.loads(_ADD_LABEL))),
    "patch is false": Reply("response.patch of type []uint8", response={"patch": False}),
    "empty patch of another type": Reply(response=_patch("W10=", patchType="Merge")),
    "denial with a broken patch": Reply("denied the request", response=_patch("e30=", allowed=False)),
    "code is a string": Reply(
        "json: cannot unmarshal string into Go struct field Status.response.status.code of type int32",
        response={"status": {"code": "200"}},
    ),
    "code is a float": Reply("cannot unmarshal number 200.0 into", response={"status": {"code": 200.0}}),
    "message is a number": Reply("response.status.message of type string", response={"status": {"message": 1}}),
    "cause is a string": Reply("causes of type v1.StatusCause", response={"status": {"details": {"causes": ["x"]}}}),
    "warning is a number": Reply("AdmissionResponse.response.warnings of type string", response={"warnings": [1]}),
    "warning is null": Reply(response={"warnings": [None]}),
    "audit annotation is a number": Reply("auditAnnotations of type string", response={"auditAnnotations": {"a": 1}}),
}
CONVERSION_REPLIES = _COMMON | {
    "code is a string": Reply(
        "json: cannot unmarshal string into Go struct field Status.response.result.code of type int32",
        response={"result": {"status": "Success", "code": "200"}},
    ),
    "objects is a map": Reply("convertedObjects of type []runtime.RawExtension", response={"convertedObjects": {}}),
}

CONFIGURATIONS = "/apis/admissionregistration.k8s.io/v1/mutatingwebhookconfigurations"
CRDS = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"


def build_configuration(server: WebhookServer, version: str) -> JsonObject:
    """Configure `/hook` for new ConfigMaps that have the label `review=VERSION`."""
    webhook = {
        "name": "replies.example.com",
        "clientConfig": server.client("hook"),
        "sideEffects": "None",
        "admissionReviewVersions": [version],
        "objectSelector": {"matchLabels": {"review": version}},
        "rules": [rule(["configmaps"], ["CREATE"])],
    }
    return {"metadata": {"name": f"replies-{version}"}, "webhooks": [webhook]}


def build_crd(server: WebhookServer, version: str) -> JsonObject:
    """Define the kind Part of the group `VERSION.example.com`, which `/hook` converts from v1 to v2."""
    schema = {"openAPIV3Schema": {"type": "object"}}
    webhook = {"conversionReviewVersions": [version], "clientConfig": server.client("hook")}
    spec = {
        "group": f"{version}.example.com",
        "scope": "Cluster",
        "names": {"plural": "parts", "kind": "Part"},
        "versions": [
            {"name": name, "served": True, "storage": name == "v1", "schema": schema} for name in ("v1", "v2")
        ],
        "conversion": {"strategy": "Webhook", "webhook": webhook},
    }
    return {"metadata": {"name": f"parts.{version}.example.com"}, "spec": spec}


def build_part(version: str) -> JsonObject:
    return {"apiVersion": f"{version}.example.com/v1", "kind": "Part", "metadata": {"name": "a"}}


def assert_outcome(reply: Reply, body: JsonObject) -> None:
    """Check the body of the API server's response to a request during which a webhook gave this reply."""
    if reply.error is not None:
        assert reply.error in body.get("message", "the request succeeded")
        return
    assert body["kind"] != "Status", body["message"]
    labels = body["metadata"].get("labels", {})
    assert {name: value for name, value in labels.items() if name != "review"} == reply.labels
