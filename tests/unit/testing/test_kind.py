"""Test how the stand-in for kind reads its command line and configuration file."""

import os
from pathlib import Path

import pytest

from kube32_sim.client.kubeconfig import Access, KubeconfigError
from kube32_sim.testing.kind.command import KindError, parse_request
from kube32_sim.testing.kind.config import NodePlan, plan_cluster
from kube32_sim.testing.kind.kubeconfigs import edit_kubeconfig
from kube32_sim.version import KUBERNETES

HEADER = "kind: Cluster\napiVersion: kind.x-k8s.io/v1alpha4\n"


def test_default_cluster_has_one_node_without_a_taint() -> None:
    plan = plan_cluster(parse_request(["-q", "create", "cluster", "-v", "3", f"--image=kindest/node:{KUBERNETES}"]))
    assert plan == ("kind", [NodePlan("kind-control-plane", {"node-role.kubernetes.io/control-plane": ""}, [])], [])


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        ("", "not simulated"),
        ("delete clusters --all", "not simulated"),
        ("get kubeconfig --internal", '"--internal" is not simulated'),
        ("load docker-image", "required: images"),
        ("create cluster extra", '"extra" is not simulated'),
        ("create cluster --name ../Up", "not a valid cluster name"),
        ("create cluster --wait soon", "--wait: "),
    ],
)
def test_invalid_command_line_is_rejected(arguments: str, message: str) -> None:
    with pytest.raises(KindError, match=message):
        plan_cluster(parse_request(arguments.split()))


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("{", "yaml: line 1: did not find expected"),
        ("", "the file must contain an object"),
        ("[]", "the file must contain an object"),
        ("kind: Cluster", "apiVersion must be"),
        (HEADER + "node: []", "unknown field node"),
        (HEADER + "nodes: 3", "nodes must be a list"),
        (HEADER + "nodes: [worker]", "must be a mapping"),
        (HEADER + "nodes: [{role: master}]", "not a valid node role"),
        (HEADER + "nodes: [{role: worker}]", "at least one control-plane node"),
    ],
)
def test_invalid_configuration_is_rejected(tmp_path: Path, text: str, message: str) -> None:
    (tmp_path / "kind.yaml").write_text(text)
    with pytest.raises(KindError, match=message):
        plan_cluster(parse_request(["create", "cluster", f"--config={tmp_path}/kind.yaml"]))


def plan_nodes(directory: Path, nodes: str) -> list[NodePlan]:
    (directory / "kind.yaml").write_text(f"{HEADER}nodes:\n{nodes}")
    return plan_cluster(parse_request(["create", "cluster", f"--config={directory}/kind.yaml"])).nodes


@pytest.mark.parametrize(
    "second", ["{role: worker, <<: *first}", "{<<: *first, role: worker}", "{<<: [{role: worker}, *first]}"]
)
def test_own_keys_and_earlier_sources_win_in_a_merge(tmp_path: Path, second: str) -> None:
    nodes = plan_nodes(tmp_path, f"- &first {{role: control-plane, labels: {{tier: web}}}}\n- {second}")
    assert nodes[1] == NodePlan("kind-worker", {"tier": "web"}, [])


def test_unquoted_labels_keep_their_text(tmp_path: Path) -> None:
    nodes = plan_nodes(tmp_path, "- {}\n- {role: worker, labels: {release: 1.10, rack: 010, on: yes, empty: null}}")
    assert nodes[1].labels == {"release": "1.10", "rack": "010", "on": "yes", "empty": ""}


def test_paths_lead_above_the_target_of_a_symbolic_link(tmp_path: Path) -> None:
    (tmp_path / "home/project").mkdir(parents=True)
    (tmp_path / "link").symlink_to("home/project")
    path = f"{tmp_path}/link/../file"
    (kubeconfig,) = parse_request(["create", "cluster", f"--kubeconfig={path}"]).kubeconfigs
    assert Path(kubeconfig).resolve() == tmp_path / "home/file"
    assert Path(parse_request(["export", "logs", path]).directory).resolve() == tmp_path / "home/file"


def test_kubeconfig_behind_a_missing_directory_keeps_its_clusters(tmp_path: Path) -> None:
    edit_kubeconfig(tmp_path / "config", "production", Access("https://example.com"), placeholder="")
    (kubeconfig,) = parse_request(["create", "cluster", f"--kubeconfig={tmp_path}/typo/../config"]).kubeconfigs
    edit_kubeconfig(Path(kubeconfig), "kind-kind", Access("https://localhost"), placeholder="")
    assert "production" in (tmp_path / "config").read_text()


def test_special_file_is_not_replaced_by_a_kubeconfig(tmp_path: Path) -> None:
    os.mkfifo(tmp_path / "pipe")
    edit_kubeconfig(tmp_path / "pipe", "kind-kind", Access("https://localhost"), placeholder="")
    assert (tmp_path / "pipe").is_fifo()


@pytest.mark.parametrize("text", ['{"name": "app"}', "apiVersion: v1\nkind: Namespace\n", "# notes\n"])
def test_other_file_is_not_turned_into_a_kubeconfig(tmp_path: Path, text: str) -> None:
    (tmp_path / "file").write_text(text)
    with pytest.raises(KubeconfigError, match="is not a kubeconfig"):
        edit_kubeconfig(tmp_path / "file", "kind-kind", Access("https://localhost"), placeholder="")
    assert (tmp_path / "file").read_text() == text
