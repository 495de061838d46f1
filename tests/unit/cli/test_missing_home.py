"""Commands under a user ID that has neither a name nor $HOME."""

import pytest


@pytest.mark.parametrize("command", ["serve --port 0", "why pod/a", "envtest"])
def test_command_without_a_home_directory_says_what_to_set(run_cli, monkeypatch, command):
    for name in ("HOME", "KUBECONFIG", "XDG_CACHE_HOME"):
        monkeypatch.delenv(name, raising=False)
    monkeypatch.setattr("pwd.getpwuid", {}.__getitem__)
    result = run_cli(*command.split())
    assert result.exit_code != 0
    assert "set HOME, or use --" in result.stderr
