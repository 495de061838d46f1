"""Tests for starting the browser."""

from pathlib import Path

import pytest

from tests.support.browser import start_browser


@pytest.mark.parametrize("installed", ["chromium", "chromedriver"])
def test_missing_program_fails_with_install_command(
    installed: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / installed).touch(mode=0o755)
    monkeypatch.setenv("PATH", str(tmp_path))
    with pytest.raises(RuntimeError, match="apt-get install chromium chromium-driver"):
        start_browser()
