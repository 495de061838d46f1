"""List the public names, and check that no private type gets out through them."""

import builtins
import dataclasses
import inspect
import re
import sys
import typing
from collections.abc import Callable, Iterator
from pathlib import Path
from types import ModuleType
from typing import Any

import pytest

import kube32_sim
from kube32_sim import ApiError, Cluster, OptionError, ServeOptions, StoreError, UnknownOptionError, kestrel, testing
from kube32_sim.cluster.engine import Engine
from kube32_sim.testing import AsyncKube32, Kube32
from tests.e2e.docs.python_api import list_public_members
from tests.support.objects import pod

PUBLIC = {name: getattr(module, name) for module in (kube32_sim, testing, kestrel) for name in module.__all__}
HANDLE_MEMBERS = {
    *("url", "port", "kubeconfig", "now", "options", "is_closed", "copy", "close", "start", "real_time"),
    *("get", "list", "create", "apply", "patch", "delete", "events", "logs", "requests", "clear_requests"),
    *("fault", "heal", "api_fault", "clear_api_faults", "set_behavior", "run_locally", "on_exec"),
    *("settle", "advance", "wait_for", "wait_for_watch", "assert_object"),
}


def list_public_attributes(value: object) -> set[str]:
    return {name for name in dir(value) if not name.startswith("_")}


def list_public_functions() -> Iterator[Any]:
    """Yield a test parameter for each public function, method and getter."""
    for name, value in PUBLIC.items():
        if not inspect.isclass(value):
            yield pytest.param(value, id=name)
        elif value is not ServeOptions:  # Its docstring says that only its fields are public.
            members = list_public_members(value)
            members |= {key: vars(value)[key] for key in ("__enter__", "__aenter__") if key in vars(value)}
            for key, member in members.items():
                yield pytest.param(getattr(member, "fget", member), id=f"{name}.{key}")


def find_private_types(annotation: object) -> set[type]:
    """Return the project's classes that an annotation mentions at any depth, other than the public ones."""
    parts = annotation if isinstance(annotation, list) else typing.get_args(annotation)  # A Callable has a list.
    found = {kind for part in parts for kind in find_private_types(part)}
    kind = typing.get_origin(annotation) or annotation
    if inspect.isclass(kind) and kind.__module__.startswith("kube32_") and kind not in PUBLIC.values():
        found.add(kind)
    return found


def test_public_names_are_the_listed_ones() -> None:
    assert kube32_sim.__all__ == [
        "ApiError",
        "BackgroundTaskError",
        "Cluster",
        "EtcdTlsOptions",
        "LeaderElectionOptions",
        "Limits",
        "OptionError",
        "ServeOptions",
        "StoreError",
        "UnknownOptionError",
    ]
    assert testing.__all__ == [
        "ApiWarning",
        "AsyncKube32",
        "ClientRequest",
        "ExecRequest",
        "ExecResult",
        "Kube32",
        "Kube32Factory",
        "Matching",
        "Program",
        "matching",
    ]
    assert kestrel.__all__ == ["run"]


@pytest.mark.parametrize("module", [kube32_sim, testing])
def test_tab_completion_finds_the_public_names(module: ModuleType) -> None:
    assert set(module.__all__) <= set(dir(module))


def test_freezegun_is_not_led_to_import_the_simulator(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(sys.modules, "freezegun", ModuleType("freezegun"))
    assert "Cluster" not in dir(kube32_sim)
    assert "Kube32" not in dir(testing)


def test_handles_have_the_listed_members_and_no_others() -> None:
    with (cluster := Cluster(nodes=0)) as handle:
        assert list_public_attributes(handle) == {*HANDLE_MEMBERS, "aio"}
        assert list_public_attributes(handle.aio) == HANDLE_MEMBERS
        assert list_public_attributes(cluster) == set()
    assert list_public_attributes(testing.Program) == {"stop", "kill", "wait"}


@pytest.mark.parametrize("name", sorted(HANDLE_MEMBERS))
def test_both_handles_give_a_member_the_same_signature(name: str) -> None:
    blocking, awaitable = (getattr(handle, name) for handle in (Kube32, AsyncKube32))
    assert blocking is awaitable or inspect.signature(blocking) == inspect.signature(awaitable)


def test_private_type_is_found_inside_other_types() -> None:
    assert find_private_types(dict[str, Callable[[Engine | None], Kube32]]) == {Engine}


@pytest.mark.parametrize("function", list(list_public_functions()))
def test_function_returns_no_private_type(function: Any) -> None:
    assert find_private_types(inspect.signature(function, eval_str=True).return_annotation) == set()


@pytest.mark.parametrize("name", [name for name, value in PUBLIC.items() if inspect.isclass(value)])
def test_signatures_of_a_class_can_be_read(name: str) -> None:
    """Reading a signature evaluates its annotations, which fails for a name that only type checkers import."""
    for member, function in inspect.getmembers(PUBLIC[name], inspect.isfunction):
        assert str(inspect.signature(function)).startswith("("), member


@pytest.mark.parametrize("name", [name for name, value in PUBLIC.items() if dataclasses.is_dataclass(value)])
def test_fields_have_no_private_type(name: str) -> None:
    hints = typing.get_type_hints(PUBLIC[name])
    # Users give this option as a path or a dict. The docstring says that what it holds is opaque.
    fields = [field.name for field in dataclasses.fields(PUBLIC[name]) if field.name != "scheduler_config"]
    assert find_private_types([hints[field] for field in fields]) == set()


@pytest.mark.parametrize("function", [*list_public_functions(), pytest.param(Cluster, id="Cluster")])
def test_function_documents_no_private_error(function: Any) -> None:
    section = (inspect.getdoc(function) or "").partition("Raises:\n")[2]
    assert set(re.findall(r"^    (\w+):", section, re.M)) - set(PUBLIC) - set(vars(builtins)) == set()


# The engine raises a private class for each of these.
MISTAKES: list[tuple[str, tuple[Any, ...], type[Exception]]] = [
    ("advance", ("1s",), ValueError),
    ("advance", ("soon",), ValueError),
    ("apply", (Path("missing.yaml"),), ValueError),
    ("assert_object", ("pod/led", {"kind": "Node"}), AssertionError),
    ("fault", ("pod/led", "melt"), ValueError),
    ("get", (), TypeError),
    ("logs", ("pod/waiting",), ApiError),
    ("start", ("kubelet.py",), ValueError),
    ("wait_for_watch", ("pods",), TimeoutError),
]


@pytest.mark.parametrize(("method", "arguments", "expected"), MISTAKES)
async def test_handles_raise_a_public_error(method: str, arguments: tuple[Any, ...], expected: type[Exception]) -> None:
    keywords = {"timeout": 0} if expected is TimeoutError else {}
    with Cluster(profile="kubernetes", clock="real", pod_start_latency="1h") as handle:
        for name in ("led", "waiting"):
            handle.create({"apiVersion": "v1", "kind": "Pod", **pod(name, spec={"nodeName": "linux-0"})})
        with pytest.raises(expected) as blocking:
            getattr(handle, method)(*arguments, **keywords)
        with pytest.raises(expected) as awaited:
            await getattr(handle.aio, method)(*arguments, **keywords)
    assert blocking.type is expected
    assert awaited.type is expected


@pytest.mark.parametrize(
    ("option", "prefix", "expected"),
    [
        ("token_file", "", OptionError),
        ("kubeconfig", "", OptionError),
        ("nodes", "", OptionError),
        ("board_file", "", OptionError),
        ("container_behaviors", "", OptionError),
        ("faults", "", OptionError),
        ("scheduler_config", "", OptionError),
        ("store", "sqlite:", StoreError),
        ("colour", "", UnknownOptionError),
    ],
)
async def test_cluster_raises_a_public_error_for_a_file_of_the_wrong_kind(
    option: str, prefix: str, expected: type[Exception], tmp_path: Path
) -> None:
    (path := tmp_path / "notes.txt").write_text("Water the plants.\n")
    options: dict[str, Any] = {option: f"{prefix}{path}"}
    with pytest.raises(expected) as blocking, Cluster(**options):
        pass
    with pytest.raises(expected) as awaited:
        async with Cluster(**options):
            pass
    assert blocking.type is expected
    assert awaited.type is expected
