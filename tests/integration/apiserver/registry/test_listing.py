"""Test pagination, continue tokens and lists at exact revisions."""

import base64
from typing import Any

import orjson
import pytest

from kube32_sim.apimachinery.clock.virtual import VirtualClock
from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.field_selectors import parse_field_selector
from kube32_sim.apimachinery.selectors import parse_label_selector
from kube32_sim.apis.builtin import build_builtin_table
from kube32_sim.apiserver.registry.lists import Page, build_selection, list_page
from kube32_sim.storage.memory import MemoryStore

MAPS = ("", "configmaps")
CONFIG_MAP_TYPE = build_builtin_table().get_by_group_resource(MAPS)


@pytest.fixture
def store() -> MemoryStore:
    return MemoryStore(build_builtin_table(), VirtualClock())


async def put(store: MemoryStore, namespace: str, *names: str, **labels: str) -> None:
    for name in names:
        metadata = {"name": name, "namespace": namespace, "uid": f"{namespace}-{name}", "labels": labels}
        await store.create(MAPS, f"{namespace}/{name}", {"metadata": metadata})


async def drop(store: MemoryStore, namespace: str, *names: str) -> None:
    for name in names:
        await store.delete(MAPS, f"{namespace}/{name}", lambda _: None)


def page(store: MemoryStore, namespace: str = "", labels: str = "", **options: Any) -> Page:
    return list_page(
        store, CONFIG_MAP_TYPE, build_selection(CONFIG_MAP_TYPE, namespace, parse_label_selector(labels)), **options
    )


def keys(result: Page) -> list[str]:
    return [stored.key for stored in result.items]


def token(**parts: Any) -> str:
    return base64.urlsafe_b64encode(orjson.dumps({"v": "meta.k8s.io/v1", "rv": 1, "start": "a/x\0"} | parts)).decode()


async def test_pages_are_consistent_despite_concurrent_writes(store: MemoryStore) -> None:
    await put(store, "a", *"bdfh")
    first = page(store, "a", limit=2)
    await drop(store, "a", "b", "f")
    await put(store, "a", "a", "e", "i")
    second = page(store, "a", limit=2, continue_token=first.continue_token)
    assert (keys(first), first.remaining) == (["a/b", "a/d"], 2)
    assert (keys(second), second.continue_token, second.remaining) == (["a/f", "a/h"], "", None)
    assert second.revision == first.revision


async def test_filtered_pages_omit_remaining_count(store: MemoryStore) -> None:
    await put(store, "a", *"bd", app="x")
    await put(store, "a", *"ce", app="y")
    first = page(store, "", "app=x", limit=1)
    assert keys(first) == ["a/b"]
    assert first.remaining is None
    assert first.continue_token
    last = page(store, "", "app=x", limit=1, continue_token=first.continue_token)
    assert keys(last) == ["a/d"]
    # The selector is applied to the remaining objects only when the next page is requested.
    empty = page(store, "", "app=x", limit=1, continue_token=last.continue_token)
    assert (keys(empty), empty.continue_token) == ([], "")
    assert page(store, "", "app=y", limit=2).continue_token == ""


async def test_other_namespaces_do_not_cause_continue_token(store: MemoryStore) -> None:
    await put(store, "a", "b", app="x")
    await put(store, "c", "d", app="x")
    assert page(store, "a", "app=x", limit=1).continue_token == ""


async def test_expired_token_error_includes_token_for_current_revision(store: MemoryStore) -> None:
    await put(store, "a", *"bdf")
    first = page(store, "a", limit=1)
    await put(store, "a", "a", "e")
    store.compact(store.revision)
    with pytest.raises(ApiError) as caught:
        page(store, "a", limit=1, continue_token=first.continue_token)
    assert (caught.value.code, caught.value.reason) == (410, "Expired")
    assert caught.value.message.startswith("The provided continue parameter is too old")
    fresh_token = caught.value.to_status()["metadata"]["continue"]
    second = page(store, "a", limit=2, continue_token=fresh_token)
    assert (keys(second), second.revision) == (["a/d", "a/e"], store.revision)
    third = page(store, "a", limit=2, continue_token=second.continue_token)
    assert keys(third) == ["a/f"]


async def test_list_by_name_spans_namespaces(store: MemoryStore) -> None:
    await put(store, "a", "x", "y")
    await put(store, "b", "x")
    selection = build_selection(CONFIG_MAP_TYPE, "", parse_label_selector(""), parse_field_selector("metadata.name=x"))
    assert keys(list_page(store, CONFIG_MAP_TYPE, selection)) == ["a/x", "b/x"]


@pytest.mark.parametrize(
    "bad",
    [
        "garbage",
        "%%%",
        "é",
        base64.urlsafe_b64encode(b"[" * 40_000).decode(),
        base64.urlsafe_b64encode(b"\xff\xfe").decode(),
        base64.urlsafe_b64encode(b'["v"]').decode(),
        token(v="v9"),
        token(rv="1"),
        token(rv=1.5),
        token(rv=True),
        token(start=""),
        token(start="a/x"),
        token(start=None),
        token(start="b/x\0"),
        token(rv=10**9),
    ],
)
async def test_malformed_continue_token_is_rejected(store: MemoryStore, bad: str) -> None:
    await put(store, "a", "b")
    with pytest.raises(ApiError) as caught:
        page(store, "a", limit=1, continue_token=bad.rstrip("="))
    assert (caught.value.code, caught.value.reason) == (400, "BadRequest")


@pytest.mark.parametrize(
    ("bad", "detail"),
    [
        (token(rv=0), ": incorrect encoded start resourceVersion (version meta.k8s.io/v1)"),
        (token(start=""), ": encoded start key empty (version meta.k8s.io/v1)"),
        (token(start="a/../b\0"), ": a/../b\0"),
        (token(v="v9"), ": server does not recognize this encoded version v9"),
        ("ab%d", ": illegal base64 data at input byte 2"),
        (token(start="//a\0"), ": //a\0"),
    ],
)
async def test_continue_token_errors_match_upstream(store: MemoryStore, bad: str, detail: str) -> None:
    await put(store, "a", "b")
    with pytest.raises(ApiError) as caught:
        page(store, "a", limit=1, continue_token=bad.rstrip("="))
    assert caught.value.message == f"invalid continue token: continue key is not valid{detail}"


async def test_continue_token_is_rejected_in_another_namespace(store: MemoryStore) -> None:
    await put(store, "a", "b", "c")
    await put(store, "c", "d")
    everywhere = page(store, "", limit=1)
    with pytest.raises(ApiError):
        page(store, "c", limit=10, continue_token=everywhere.continue_token)
    assert keys(page(store, "", limit=10, continue_token=everywhere.continue_token)) == ["a/c", "c/d"]


async def test_list_at_exact_revision_works_until_compaction(store: MemoryStore) -> None:
    await put(store, "a", "b")
    at = store.revision
    await put(store, "a", "c")
    await drop(store, "a", "b")
    assert (keys(page(store, "a", revision=at)), page(store, "a", revision=at).revision) == (["a/b"], at)
    assert keys(page(store, "a", revision=store.revision)) == ["a/c"]
    store.compact(at + 1)
    with pytest.raises(ApiError) as caught:
        page(store, "a", revision=at)
    assert caught.value.code == 410
    assert caught.value.message == "The resourceVersion for the provided list is too old."
    assert keys(page(store, "a", revision=at + 1)) == ["a/b", "a/c"]
