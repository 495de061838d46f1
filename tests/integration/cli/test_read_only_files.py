"""Test that nothing replaces a read-only file, even if its content is ours and the user is root."""

import pytest

from kube32_sim import Cluster
from kube32_sim.client.kubeconfig import Access, KubeconfigError
from kube32_sim.options import OptionError
from kube32_sim.storage.interface import StoreError
from kube32_sim.testing.kind.kubeconfigs import edit_kubeconfig


@pytest.mark.parametrize("name", ["state.jsonl", "link"])
def test_save_keeps_a_read_only_snapshot(run_cli, tmp_path, name):
    path = tmp_path / "state.jsonl"
    (tmp_path / "link").symlink_to(path)
    with Cluster(nodes=0) as cluster:
        save = ("snapshot", "save", tmp_path / name, "--server", cluster.url)
        assert run_cli(*save).exit_code == 0
        content = path.read_bytes()
        path.chmod(0o400)
        result = run_cli(*save)
        assert result.exit_code == 1
        assert f"{name} is read-only" in result.stderr
        assert path.read_bytes() == content
        path.chmod(0o600)
        assert run_cli(*save).exit_code == 0


@pytest.mark.parametrize(
    ("option", "prefix", "error"), [("kubeconfig", "", OptionError), ("store", "sqlite:", StoreError)]
)
def test_cluster_keeps_a_read_only_file(tmp_path, option, prefix, error):
    path = tmp_path / "file"
    options = {"nodes": 0, option: f"{prefix}{path}"}
    with Cluster(**options):
        pass
    content = path.read_bytes()
    path.chmod(0o400)
    with pytest.raises(error, match="file is read-only"):
        Cluster(**options).__enter__()
    assert path.read_bytes() == content


def test_envtest_keeps_a_read_only_script(run_cli, tmp_path):
    assert run_cli("envtest", "--bin-dir", tmp_path).exit_code == 0
    (tmp_path / "kube-apiserver").chmod(0o555)
    result = run_cli("envtest", "--bin-dir", tmp_path, "--nodes", "3")
    assert result.exit_code == 1
    assert "kube-apiserver is read-only" in result.stderr


def test_kind_keeps_a_read_only_kubeconfig(tmp_path):
    path = tmp_path / "config"
    path.touch(0o400)
    with pytest.raises(KubeconfigError, match="config is read-only"):
        edit_kubeconfig(path, "kind-kind", Access("http://127.0.0.1:1"), placeholder="kind: Config")
