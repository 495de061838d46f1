"""Test where a board finds a pod's Wasm module, and whether it can load it."""

from __future__ import annotations

import pytest

from kube32_sim.apis.kube32.modules import find_load_error
from tests.support.wasm import HEADER, build_module


@pytest.mark.parametrize(
    ("module", "expected"),
    [
        (b"this is not wasm", "not a WebAssembly module"),
        (build_module()[:-1], "truncated"),
        (HEADER + b"\0\1\0" * 3000, "more than 2000 sections"),
        (HEADER + b"\2\5\xff\xff\xff\xff\x0f", "more than 2000 imports"),
        (build_module(["wasi_snapshot_preview1.fd_write"]), "wasi_snapshot_preview1.fd_write"),
        (build_module(["env.k32_lgo"]), "env.k32_lgo"),
        (build_module(exports=["run"]), "exports none of"),
        (build_module(exports=["k32_handle"]), "k32_alloc"),
        (build_module(exports=["_start"]), "PSRAM"),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
def test_invalid_module_is_explained(module, expected):
    assert expected in find_load_error(module, has_psram=False)


def test_valid_modules_load():
    assert not find_load_error(build_module(["env.k32_log"]), has_psram=False)
    assert not find_load_error(build_module(exports=["_start"]), has_psram=True)
