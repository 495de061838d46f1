"""Authentication with token files and ServiceAccount tokens, anonymous access and impersonation."""

from collections.abc import AsyncIterator
from pathlib import Path

import pytest
import pytest_asyncio

from kube32_sim.apiserver.authentication.authenticator import (
    MalformedLineError,
    parse_records,
    read_tokens,
)
from kube32_sim.client import SECRETS, SERVICE_ACCOUNTS
from kube32_sim.cluster.engine import Engine
from kube32_sim.options import OptionError
from tests.support.apiserver import bare_cluster
from tests.support.certificates import WHOAMI
from tests.support.wire import RawResponse, request_once

TOKENS = """# who may call
root,admin,1,"system:masters"

dev-token, dev , 2, "developers, testers,"
nobody-token,nobody,3
"""


def write_token_file(directory: Path, text: str | bytes) -> Path:
    path = directory / "tokens.csv"
    path.write_bytes(text.encode() if isinstance(text, str) else text)
    return path


@pytest_asyncio.fixture
async def secured(tmp_path: Path) -> AsyncIterator[Engine]:
    """Start a cluster that requires tokens and has a virtual clock."""
    tokens = write_token_file(tmp_path, TOKENS)
    async with bare_cluster(authorization_mode="AlwaysAllow", token_file=tokens, clock="virtual") as cluster:
        yield cluster


async def send(
    cluster: Engine, path: str, authorization: str = "", method: str = "GET", body: object = None
) -> RawResponse:
    headers = {"Authorization": authorization} if authorization else {}
    return await request_once(cluster.port, method, path, body, **headers)


def test_token_file_defines_users_and_groups(tmp_path: Path) -> None:
    tokens = read_tokens(write_token_file(tmp_path, TOKENS))
    assert set(tokens) == {b"root", b"dev-token", b"nobody-token"}
    assert tokens[b"root"].groups == ("system:masters", "system:authenticated")
    assert tokens[b"dev-token"].groups == ("developers", "testers", "system:authenticated")
    assert (tokens[b"nobody-token"].name, tokens[b"nobody-token"].uid) == ("nobody", "3")


def test_token_file_accepts_bom_and_crlf(tmp_path: Path) -> None:
    text = b"\xef\xbb\xbf" + TOKENS.replace("# who may call\n", "").replace("\n", "\r\n").encode()
    assert set(read_tokens(write_token_file(tmp_path, text))) == {b"root", b"dev-token", b"nobody-token"}


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("a,b,c\nonly-a-token\n", "line 2: expected token,user,uid"),
        ("\n\na,b,c\n,user,1\n", "line 4: expected token,user,uid"),
        ("a,,1", "line 1: expected token,user,uid"),
        ('t1,ann,1,"dev\nt2,bob,2,"system:masters,ops"\n', "line 1: a quote"),
        ("a,b," + "c" * 200_000, "line 1: field larger than field limit"),
        ("", "the file contains no tokens"),
        ("# nothing\n", "the file contains no tokens"),
        (b"a,b,\xff", "line 1: the text is not UTF-8"),
    ],
)
def test_invalid_token_file_error_names_file_and_line(tmp_path: Path, text: str | bytes, message: str) -> None:
    path = write_token_file(tmp_path, text)
    with pytest.raises(OptionError) as caught:
        read_tokens(path)
    assert str(caught.value).startswith(f"--token-file {path}")
    assert message in str(caught.value)


@pytest.mark.parametrize(
    ("line", "fields"),
    [
        ("a,b,1", ["a", "b", "1"]),
        ('a,b,1,"x,y"', ["a", "b", "1", "x,y"]),
        ('a, b, 1, "x, y"\r', ["a", "b", "1", "x, y"]),
        ('"a","b ""c""",1', ["a", 'b "c"', "1"]),
        ('a,b,"",""', ["a", "b", "", ""]),
        ("a,b,", ["a", "b", ""]),
        ("a,b, 1\t", ["a", "b", "1\t"]),
        ("ä,ö,1,ü\u200dx", ["ä", "ö", "1", "ü\u200dx"]),
        ('# a "comment', None),
        (" # another", None),
        (" \t", None),
        ('a,b,1,"x', "a quote"),
        ('a,b,1,x"', "a quote"),
        ('a,b,1,x"y', "a quote"),
        ('a,b,1,"x"y', "a quote"),
        ('a,b,1,"x" ,z', "a quote"),
        ('a,b,1,\t"x,y"', "a quote"),
        ('a,b,1,"x""', "a quote"),
        ('a,b"c",1,"x,y"', "a quote"),
        ("a,b,1," + '"' * 99_999, "a quote"),
        ("a,b," + "c" * 200_000, "field larger than field limit"),
        ("a,b\tc,1", "a CSV field contains a tab"),
        ("a\rb,c,1", "a CSV field contains control characters"),
        ('a,b,1,"x\x00"', "a CSV field contains control characters"),
        ("a,b,1,x\x1b[2J", "a CSV field contains control characters"),
        ("a,b,1,x\u2028y", "a CSV field contains control characters"),
        ("a,b,1,x\x85y", "a CSV field contains control characters"),
    ],
)
def test_token_file_lines_are_parsed_as_strict_csv(line: str, fields: list[str] | str | None) -> None:
    text = f"\n{line}\nnext,user,2\n"
    if isinstance(fields, str):
        with pytest.raises(MalformedLineError, match=f"^line 2: {fields}"):
            list(parse_records(text))
    else:
        assert list(parse_records(text)) == [*([(2, fields)] if fields else []), (3, ["next", "user", "2"])]


def test_unquoted_groups_log_a_warning(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    tokens = read_tokens(write_token_file(tmp_path, "t,ann,1,dev,ops\n"))
    assert tokens[b"t"].groups == ("dev", "system:authenticated")
    assert "line 1: extra columns are ignored" in caplog.text


def test_unreadable_token_file_is_an_error(tmp_path: Path) -> None:
    for path, reason in ((tmp_path / "none", "No such file"), (tmp_path, "Is a directory")):
        with pytest.raises(OptionError, match=reason):
            read_tokens(path)


async def test_known_bearer_token_is_accepted(secured: Engine) -> None:
    for header in ("Bearer root", "bearer root", "Bearer  nobody-token "):
        assert (await send(secured, "/api/v1/nodes", header)).status == 200


@pytest.mark.parametrize("token", ["wrong", "root2", "roo", "é", "a.b.c", "....", "e30.e30.e30"])
async def test_unknown_token_returns_401(secured: Engine, token: str) -> None:
    for path in ("/api/v1/nodes", "/healthz", "/nowhere"):
        response = await send(secured, path, f"Bearer {token}")
        assert (response.status, response.json()["reason"]) == (401, "Unauthorized")


@pytest.mark.parametrize("authorization", ["", "Basic cm9vdDpyb290", "Bearer", "root"])
async def test_anonymous_user_can_read_only_health_and_version(secured: Engine, authorization: str) -> None:
    for path in ("/healthz", "/readyz", "/livez", "/version"):
        assert (await send(secured, path, authorization)).status == 200
    for path in (
        "/api",
        "/apis",
        "/metrics",
        "/openapi/v3",
        "/nowhere",
        "/version/../api/v1/secrets",
        "/healthz/../api",
    ):
        response = await send(secured, path, authorization)
        assert response.status == 403, path
    denied = (await send(secured, "/api/v1/namespaces/default/pods/p/log", authorization)).json()
    prefix = 'pods "p" is forbidden: User "system:anonymous" cannot get resource "pods/log" in API group ""'
    assert denied["message"] == f'{prefix} in the namespace "default"'
    assert (await send(secured, "/api/v1/pods?watch=1", authorization)).status == 403
    assert (await send(secured, "/api/v1/namespaces", authorization, "POST", {})).status == 403


async def test_service_account_token_is_valid_until_it_expires(secured: Engine) -> None:
    await secured.client.create(SERVICE_ACCOUNTS, "default", {"metadata": {"name": "robot"}})
    path = "/api/v1/namespaces/default/serviceaccounts/robot/token"
    created = await send(secured, path, "Bearer root", "POST", {"spec": {"expirationSeconds": 600}})
    token = created.json()["status"]["token"]
    review = await send(secured, WHOAMI, f"Bearer {token}", "POST", {})
    assert review.json()["status"]["userInfo"]["username"] == "system:serviceaccount:default:robot"
    assert (await send(secured, "/api/v1/nodes", f"Bearer {token[:-2]}")).status == 401
    head, claims, signature = token.split(".")
    assert (await send(secured, "/api/v1/nodes", f"Bearer {head}.{claims}e30.{signature}")).status == 401
    await secured.clock.advance(599)  # type: ignore[attr-defined]
    assert (await send(secured, "/api/v1/nodes", f"Bearer {token}")).status == 200
    await secured.clock.advance(2)  # type: ignore[attr-defined]
    assert (await send(secured, "/api/v1/nodes", f"Bearer {token}")).status == 401


async def test_deleting_service_account_invalidates_its_token(secured: Engine) -> None:
    path = "/api/v1/namespaces/default/serviceaccounts/robot/token"
    await secured.client.create(SERVICE_ACCOUNTS, "default", {"metadata": {"name": "robot"}})
    token = (await send(secured, path, "Bearer root", "POST", {})).json()["status"]["token"]
    assert (await send(secured, "/api/v1/nodes", f"Bearer {token}")).status == 200
    await secured.client.delete(SERVICE_ACCOUNTS, "default", "robot")
    assert (await send(secured, "/api/v1/nodes", f"Bearer {token}")).status == 401
    await secured.client.create(SERVICE_ACCOUNTS, "default", {"metadata": {"name": "robot"}})
    assert (await send(secured, "/api/v1/nodes", f"Bearer {token}")).status == 401


@pytest.mark.parametrize("kind", ["ServiceAccount", "Namespace", ""])
async def test_token_cannot_be_bound_to_unsupported_kind(secured: Engine, kind: str) -> None:
    path = "/api/v1/namespaces/default/serviceaccounts/robot/token"
    await secured.client.create(SERVICE_ACCOUNTS, "default", {"metadata": {"name": "robot"}})
    reference = {"apiVersion": "v1", "kind": kind, "name": "x", "uid": "y"}
    spec = {"boundObjectRef": reference}
    denied = await send(secured, path, "Bearer root", "POST", {"spec": spec})
    assert (denied.status, denied.json()["message"]) == (400, f"cannot bind token to object of type /v1, Kind={kind}")
    reference |= {"kind": "Secret", "uid": ""}
    await secured.client.create(SECRETS, "default", {"metadata": {"name": "x"}})
    token = (await send(secured, path, "Bearer root", "POST", {"spec": spec})).json()["status"]["token"]
    assert (await send(secured, "/api/v1/nodes", f"Bearer {token}")).status == 200


@pytest.mark.parametrize(
    ("method", "path", "action", "scope"),
    [
        ("GET", "/api/v1/namespaces/a", 'namespaces "a": get "namespaces"', ' in the namespace "a"'),
        (
            "PUT",
            "/api/v1/namespaces/a/finalize",
            'namespaces "a": update "namespaces/finalize"',
            ' in the namespace "a"',
        ),
        ("GET", "/api/v1/nodes?fieldSelector=metadata.name%3Dn", 'nodes "n": list "nodes"', " at the cluster scope"),
        ("GET", "/api/v1/nodes?fieldSelector=what", 'nodes: list "nodes"', " at the cluster scope"),
        ("DELETE", "/api/v1/nodes?fieldSelector=x%3Dn", 'nodes: deletecollection "nodes"', " at the cluster scope"),
    ],
)
async def test_anonymous_403_names_verb_resource_and_scope(
    secured: Engine, method: str, path: str, action: str, scope: str
) -> None:
    target, _, attempt = action.partition(": ")
    verb, _, resource = attempt.partition(" ")
    denied = await send(secured, path, "", method)
    message = f'{target} is forbidden: User "system:anonymous" cannot {verb} resource {resource} in API group ""{scope}'
    assert (denied.status, denied.json()["message"]) == (403, message)


async def test_any_request_is_allowed_without_token_file(bare: Engine) -> None:
    for header in ("", "Bearer whatever", "Basic x"):
        assert (await send(bare, "/api/v1/nodes", header)).status == 200


async def whoami(cluster: Engine, **headers: str) -> dict[str, object]:
    review = {"apiVersion": "authentication.k8s.io/v1", "kind": "SelfSubjectReview"}
    response = await request_once(cluster.port, "POST", WHOAMI, review, **headers)
    info = response.json()["status"]["userInfo"] if response.status == 201 else {}
    return {"code": response.status, **info}


async def test_admin_can_impersonate_users_and_service_accounts(secured: Engine) -> None:
    as_ann = {
        "Authorization": "Bearer root",
        "Impersonate-User": "ann",
        "Impersonate-Group": "devs",
        "Impersonate-Extra-team%2Fx": "y",
    }
    assert await whoami(secured, **as_ann) == {
        "code": 201,
        "username": "ann",
        "groups": ["devs", "system:authenticated"],
        "extra": {"team/x": ["y"]},
    }
    account = await whoami(
        secured, Authorization="Bearer root", Impersonate_User="system:serviceaccount:kube-system:sa"
    )
    assert account["groups"] == ["system:serviceaccounts", "system:serviceaccounts:kube-system", "system:authenticated"]


async def test_impersonated_anonymous_user_is_forbidden(secured: Engine) -> None:
    assert await whoami(secured, Authorization="Bearer root", Impersonate_User="system:anonymous") == {"code": 403}


async def test_impersonation_needs_an_authenticated_caller(secured: Engine) -> None:
    assert await whoami(secured, Impersonate_User="admin") == {"code": 403}


@pytest.mark.parametrize("header", ["Impersonate-Group", "Impersonate-Uid", "Impersonate-Extra-team"])
async def test_impersonating_group_uid_or_extra_without_user_returns_400(secured: Engine, header: str) -> None:
    assert await whoami(secured, Authorization="Bearer root", **{header: "x"}) == {"code": 400}
