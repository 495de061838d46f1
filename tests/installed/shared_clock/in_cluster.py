"""Test the ServiceAccount's namespace file under `kube32_in_cluster`. Each system spells its path differently."""

import os
from pathlib import Path

import pytest

from kube32_sim.testing import Kube32

ACCOUNT = "/var/run/secrets/kubernetes.io/serviceaccount"


@pytest.mark.parametrize(
    "path", [os.path.join(ACCOUNT, "namespace"), b"/run/secrets/kubernetes.io/serviceaccount//namespace"]
)
def test_open_gives_the_default_namespace(path: str | bytes) -> None:
    with open(file=path, mode="rb") as file:
        assert file.read() == b"default"


def test_pathlib_gives_the_default_namespace() -> None:
    assert Path(ACCOUNT, "namespace").read_text() == "default"


def test_script_gets_the_default_namespace(kube32: Kube32, tmp_path: Path) -> None:
    script = tmp_path / "script.py"
    script.write_text(f"assert open('{ACCOUNT}/namespace').read() == 'default'")
    assert kube32.start(script).wait() == 0


def test_similar_path_is_left_alone(tmp_path: Path) -> None:
    with pytest.raises(FileNotFoundError):
        Path(f"{tmp_path}{ACCOUNT}/namespace").read_text()
