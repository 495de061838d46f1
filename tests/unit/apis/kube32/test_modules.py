"""Test where a board finds a pod's Wasm module, and whether it can load it."""

import pytest

from kube32_sim.apis.kube32.modules import (
    ModuleSource,
    explain_missing_module,
    find_card_error,
    find_load_error,
    find_module_source,
)
from kube32_sim.options.embedded_modules import MODULE_NAMES
from tests.support.objects import pod_manifest, with_metadata
from tests.support.wasm import HEADER, build_module


@pytest.mark.parametrize(
    ("module", "expected"),
    [
        (b"this is not wasm", "not a WebAssembly module"),
        (build_module()[:-1], "truncated"),
        (HEADER + b"\0\1\0" * 3000, "more than 2000 sections"),
        (HEADER + b"\2\5\xff\xff\xff\xff\x0f", "more than 2000 imports"),
        (HEADER + b"\2\2\xd1\x0f", "more than 2000 imports"),  # a count of 2001
        (HEADER + b"\2\2\xd0\x0f", "truncated"),  # a count of 2000
        (HEADER + b"\2\x80\x80\x80\x80\x80\0", "longer than 32 bits"),
        (HEADER + b"\x0e\0", "section 14 is unknown"),
        (HEADER + b"\1\0" * 2, "section 1 is unknown or repeated"),
        (HEADER + b"\2\x08\1\1a\1b\2\0\1", "import 'a.b' is not a function"),
        (HEADER + b"\7\x08\1\4main\2\0", "exports none of"),  # a memory named main
        (build_module(["wasi_snapshot_preview1.fd_write"]), "wasi_snapshot_preview1.fd_write"),
        (build_module(["env.k32_lgo"]), "env.k32_lgo"),
        (build_module(exports=["run"]), "exports none of"),
        (build_module(exports=["k32_handle"]), "k32_alloc"),
        (build_module(exports=["k32_event"]), "k32_alloc"),
        (build_module(exports=["_start"]), "PSRAM"),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
def test_invalid_module_is_explained(module, expected):
    assert expected in find_load_error(module, has_psram=False)


def test_valid_modules_load():
    assert not find_load_error(build_module(["env.k32_log"]), has_psram=False)
    assert not find_load_error(build_module(exports=["_start"]), has_psram=True)
    assert not find_load_error(build_module(exports=["k32_tick"]), has_psram=False)
    assert not find_load_error(build_module() + b"\x0d\1\0", has_psram=False)  # the last known section


@pytest.mark.parametrize(
    ("image", "digest", "expected"),
    [
        ("wasm://sd/app:v2", "", ("card", "images/app-v2.wasm")),
        ("sd/echo", "", ("card", "images/echo.wasm")),
        ("example.com:5000/echo:1", "", ("embedded", "echo")),
        ("wasm://embedded/echo", "a" * 64, ("embedded", "echo")),
        ("wasm://inline/app", "a" * 64, ("inline", "a" * 64)),
        ("wasm://inline/app", "a" * 63, ("missing", "app")),
    ],
)
def test_module_is_looked_up_on_the_card_then_in_the_firmware_then_by_digest(image, digest, expected):
    pod = with_metadata(pod_manifest({"image": image}), annotations={"kube32.io/wasm-sha256": digest})
    assert find_module_source(pod, MODULE_NAMES) == expected


@pytest.mark.parametrize(
    ("image", "remedy"),
    [
        ("wasm://sd/app", "push command"),
        ("nginx", "cannot pull from a registry"),
        ("wasm://embedded/webhok", "did you mean wasm://embedded/webhook?"),
        ("wasm://embedded/zzz", "use wasm://embedded/echo"),
    ],
)
def test_missing_module_has_a_remedy(image, remedy):
    source = find_module_source(pod_manifest({"image": image}), MODULE_NAMES)
    assert remedy in explain_missing_module(image, source, MODULE_NAMES)


@pytest.mark.parametrize(("has_psram", "limit"), [(False, 262_144), (True, 2_097_152)])
def test_module_on_a_card_has_a_size_limit(has_psram, limit):
    def find_error(size):
        source = ModuleSource("card", "images/app.wasm")
        return find_card_error("sd/app", source, {"status": {"size": size}}, has_card=True, has_psram=has_psram)

    assert find_error(limit) == ""
    assert find_error(limit + 1).endswith(f"loads at most {limit}")
