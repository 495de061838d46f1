"""Test reading kubeconfigs, and writing them without overwriting a user's own file."""

import base64
import os
import stat
from pathlib import Path

import pytest
import yaml

from kube32_sim.client.kubeconfig import (
    Access,
    KubeconfigError,
    find_access,
    find_servers,
    read_access,
    to_absolute_path,
    write_kubeconfig,
)
from kube32_sim.options import OptionError

OWN_CLUSTER = "clusters: [{name: kube32-sim, cluster: {server: 'http://127.0.0.1:1'}}]\n"


@pytest.mark.parametrize(
    "access",
    [
        Access("https://127.0.0.1:6443", token="secret", ca=b"-----BEGIN CERTIFICATE-----\n"),
        Access("https://x", server_name="api", client_certificate=b"certificate", client_key=b"key"),
        Access("https://x", insecure=True, username="ann", password="secret"),
    ],
)
def test_written_kubeconfig_round_trips(tmp_path: Path, access: Access) -> None:
    path = write_kubeconfig(tmp_path / "deep" / "config", access)
    assert read_access([path]) == access
    assert stat.S_IMODE(path.stat().st_mode) == 0o600
    assert os.listdir(path.parent) == ["config"]


def test_official_client_reads_written_kubeconfig(tmp_path: Path) -> None:
    from kubernetes import config

    path = write_kubeconfig(tmp_path / "config", Access("http://127.0.0.1:1234", token="secret"))
    client = config.new_client_from_config(str(path))
    assert client.configuration.host == "http://127.0.0.1:1234"


@pytest.mark.parametrize(("server", "expected"), [("http://127.0.0.1:1", True), ("https://127.0.0.1:1", None)])
def test_plain_http_sets_insecure_skip_tls_verify(tmp_path: Path, server: str, expected: bool | None) -> None:
    """The Node.js client otherwise rejects a server without TLS."""
    document = yaml.safe_load(write_kubeconfig(tmp_path / "config", Access(server)).read_text())
    assert document["clusters"][0]["cluster"].get("insecure-skip-tls-verify") is expected


def test_write_expands_home_directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("HOME", str(tmp_path))
    assert write_kubeconfig(Path("~/.kube/kube32-sim"), Access("http://x")) == tmp_path / ".kube" / "kube32-sim"


def test_write_replaces_generated_file(tmp_path: Path) -> None:
    write_kubeconfig(tmp_path / "config", Access("http://127.0.0.1:1"))
    write_kubeconfig(tmp_path / "config", Access("http://127.0.0.1:2"))
    assert read_access([tmp_path / "config"]).server == "http://127.0.0.1:2"


def test_write_returns_absolute_path(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    assert write_kubeconfig(Path("./deep/config"), Access("http://x")) == tmp_path / "deep" / "config"


def test_path_is_normalized_without_resolving_final_symlink(tmp_path: Path) -> None:
    (tmp_path / "a").mkdir()
    (tmp_path / "link").symlink_to(tmp_path / "target")
    assert write_kubeconfig(tmp_path / "a" / ".." / "new", Access("http://x")) == tmp_path / "new"
    assert to_absolute_path(tmp_path / "a" / ".." / "link") == tmp_path / "link"


def test_namespace_that_the_user_has_chosen_is_kept(tmp_path: Path) -> None:
    (tmp_path / "config").write_text(
        f"# mine\n---\n{OWN_CLUSTER}contexts: [{{name: kube32-sim, context: {{namespace: a}}}}]"
    )
    write_kubeconfig(tmp_path / "config", Access("http://127.0.0.1:2"))
    access = read_access([tmp_path / "config"])
    assert (access.server, access.namespace) == ("http://127.0.0.1:2", "a")


@pytest.mark.parametrize(
    ("context", "current"),
    [
        ({"cluster": "kube32-sim", "user": "kube32-sim", "namespace": "a"}, "dev"),
        ({"cluster": "kube32-sim", "user": ""}, "dev"),
        ({"cluster": "", "user": "", "namespace": "a"}, "kube32-sim"),
    ],
)
def test_context_that_the_user_has_added_is_kept(tmp_path: Path, context: dict[str, str], current: str) -> None:
    path = tmp_path / "config"
    path.write_text(f"{OWN_CLUSTER}contexts: [{{name: dev, context: {context}}}]\ncurrent-context: dev")
    write_kubeconfig(path, Access("http://127.0.0.1:2"))
    write_kubeconfig(path, Access("http://127.0.0.1:3"))
    document = yaml.safe_load(path.read_text())
    assert document["contexts"][1:] == [{"name": "dev", "context": context}]
    assert document["current-context"] == current
    assert read_access([path]).server == "http://127.0.0.1:3"


def test_an_empty_file_is_overwritten(tmp_path: Path) -> None:
    (tmp_path / "config").touch()
    write_kubeconfig(tmp_path / "config", Access("http://127.0.0.1:2"))
    assert read_access([tmp_path / "config"]).server == "http://127.0.0.1:2"


@pytest.mark.parametrize(
    "text",
    [
        "clusters: [{name: production, cluster: {server: 'https://prod'}}]",
        "- a list",
        "just: [broken",
        "# only a comment",
        '{"name": "app", "version": "1.0.0"}',
        "apiVersion: v1\nkind: ConfigMap",
        "kind: Config\nusers: [{name: ann, user: {token: abc}}]",
        f"{OWN_CLUSTER}users: [{{name: ann, user: {{token: abc}}}}]",
        f"{OWN_CLUSTER}contexts: [{{name: dev, context: {{cluster: kube32-sim, user: ann}}}}]",
        f"{OWN_CLUSTER}contexts: [{{name: dev, context: {{cluster: production, user: kube32-sim}}}}]",
        f"{OWN_CLUSTER}contexts: [{{name: dev, context: text}}]",
        "contexts: [{name: dev, context: {cluster: kube32-sim, user: kube32-sim}}]",
        f"{OWN_CLUSTER}notes: mine",
        f"{OWN_CLUSTER}---\nkind: ConfigMap",
        f"clusters: [{{name: production}}]\n{OWN_CLUSTER}",
    ],
)
def test_write_does_not_replace_foreign_file(tmp_path: Path, text: str) -> None:
    path = tmp_path / "config"
    path.write_text(text)
    with pytest.raises(KubeconfigError, match=str(path)):
        write_kubeconfig(path, Access("http://127.0.0.1:2"))
    assert path.read_text() == text


def test_unwritable_path_raises_error(tmp_path: Path) -> None:
    (tmp_path / "file").touch()
    with pytest.raises(KubeconfigError, match="cannot write the kubeconfig"):
        write_kubeconfig(tmp_path / "file" / "config", Access("http://127.0.0.1:2"))


def config(server: str, name: str = "c") -> dict[str, object]:
    return {
        "current-context": name,
        "clusters": [{"name": name, "cluster": {"server": server}}],
        "users": [{"name": name, "user": {"token": f"token-of-{name}"}}],
        "contexts": [{"name": name, "context": {"cluster": name, "user": name}}],
    }


def with_user(user: object) -> dict[str, object]:
    return {"users": [{"name": "c", "user": user}]}


def write(path: Path, document: object) -> Path:
    path.write_text(yaml.safe_dump(document))
    return path


def test_server_lookup_follows_precedence_order(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("HOME", str(tmp_path))
    with pytest.raises(KubeconfigError, match="no kubeconfig found at"):
        find_access("", "", {})
    (tmp_path / ".kube").mkdir()
    write(tmp_path / ".kube" / "kube32-sim", config("http://default"))
    one, other = write(tmp_path / "one", config("http://one")), write(tmp_path / "other", config("http://other"))
    environ = {"KUBECONFIG": str(other)}
    assert find_access("http://given", str(one), environ).server == "http://given"
    assert find_access("127.0.0.1:6443", "", environ).server == "http://127.0.0.1:6443"
    assert find_access("", str(one), environ).server == "http://one"
    assert find_access("", "", environ).server == "http://other"
    assert find_access("", "", {}).server == "http://default"


def test_multiple_kubeconfig_files_are_merged(tmp_path: Path) -> None:
    first = write(tmp_path / "first", {"current-context": "b"})
    second = write(tmp_path / "second", config("http://b", "b"))
    third = write(tmp_path / "third", config("http://another-b", "b"))
    environ = {"KUBECONFIG": os.pathsep.join(str(path) for path in (first, tmp_path / "missing", second, third))}
    assert find_access("", "", environ) == Access("http://b", token="token-of-b")


def test_relative_paths_resolve_against_kubeconfig_directory(tmp_path: Path) -> None:
    document = config("https://x")
    document["clusters"] = [{"name": "c", "cluster": {"server": "https://x", "certificate-authority": "ca.pem"}}]
    document["users"] = [
        {"name": "c", "user": {"tokenFile": "token", "client-certificate-data": base64.b64encode(b"C").decode()}}
    ]
    (tmp_path / "ca.pem").write_bytes(b"CA")
    (tmp_path / "token").write_text("secret\n")
    assert read_access([write(tmp_path / "config", document)]) == Access(
        "https://x", token="secret", ca=b"CA", client_certificate=b"C"
    )


@pytest.mark.parametrize(
    ("change", "message"),
    [
        ({"current-context": ""}, "has no current-context"),
        ({"current-context": "missing"}, "has no context 'missing'"),
        ({"clusters": []}, "has no cluster 'c'"),
        ({"clusters": "many"}, "clusters must be a list"),
        ({"clusters": [{"name": "c", "cluster": {}}]}, "has no server"),
        (with_user({"exec": {"command": "login"}}), "exec.apiVersion must be a non-empty string"),
        (with_user({"exec": "login"}), "exec must be a mapping"),
        (with_user({"tokenFile": "missing"}), "cannot read tokenFile"),
        (with_user({"as-groups": ["a"]}), 'need a user in "as"'),
        (with_user({"as": "a", "as-groups": "a"}), "as-groups must be a list of strings"),
        (with_user({"as": "a", "as-user-extra": ["a"]}), "as-user-extra must be a mapping"),
        (with_user({"token": [1]}), "token must be a string"),
        (with_user({"username": "a:b", "password": "x"}), "username must not contain a colon"),
        ({"clusters": [{"name": "c", "cluster": {"server": "http://x", "proxy-url": "y"}}]}, 'field "proxy-url"'),
        (
            {"clusters": [{"name": "c", "cluster": {"server": "https://x", "insecure-skip-tls-verify": "false"}}]},
            "insecure-skip-tls-verify must be true or false",
        ),
        ({"contexts": [{"name": "c", "context": {"cluster": ["c"]}}]}, "is not a valid cluster name"),
        ({"contexts": [{"name": "c", "context": {"cluster": "c", "namespace": 7}}]}, "namespace must be a string"),
        (with_user({"client-key-data": "%"}), "client-key-data in the kubeconfig is not valid base64"),
    ],
)
def test_invalid_kubeconfig_error_names_the_problem(tmp_path: Path, change: dict[str, object], message: str) -> None:
    path = write(tmp_path / "config", config("http://x") | change)
    with pytest.raises(KubeconfigError, match=message):
        read_access([path])


def test_missing_file_error_includes_path(tmp_path: Path) -> None:
    with pytest.raises(KubeconfigError, match=f"cannot read the kubeconfig {tmp_path}/none: No such file"):
        find_access("", str(tmp_path / "none"))


def test_find_servers_combines_and_deduplicates_addresses(tmp_path: Path) -> None:
    one, other = (write(tmp_path / name, config(f"http://{name}")) for name in ("one", "other"))

    def urls(servers: list[str], kubeconfigs: list[str]) -> list[str]:
        return [access.server for access in find_servers(servers, kubeconfigs, {"KUBECONFIG": str(one)})]

    assert urls(["a:1,http://b", "c"], []) == ["http://a:1", "http://b", "http://c"]
    assert urls(["a,http://b/", "b, a"], []) == ["http://a", "http://b/"]
    assert urls([], [str(other), str(one)]) == ["http://other", "http://one"]
    assert urls([], []) == urls([""], [""]) == ["http://one"]
    with pytest.raises(OptionError, match=r"^--server: 'a,,b' contains an empty address"):
        urls(["a,,b"], [])


def test_kubeconfig_is_rewritten_with_owner_only_permissions(tmp_path: Path) -> None:
    access = Access("http://127.0.0.1:1", token="secret")
    path = write_kubeconfig(tmp_path / "made" / "config", access)
    assert stat.S_IMODE(path.parent.stat().st_mode) == 0o700
    path.chmod(0o666)
    before = path.stat().st_ino
    write_kubeconfig(path, access)
    assert stat.S_IMODE(path.stat().st_mode) == 0o600
    assert path.stat().st_ino != before  # open handles still refer to the old file


def test_kubeconfig_symlink_target_is_replaced_with_new_file(tmp_path: Path) -> None:
    victim = tmp_path / "victim"
    victim.touch(mode=0o644)
    path = tmp_path / "config"
    path.symlink_to(victim)
    with victim.open() as reader:  # an open handle must not see the token
        write_kubeconfig(path, Access("http://127.0.0.1:1", token="secret"))
        assert reader.read() == ""
    assert path.is_symlink()
    assert stat.S_IMODE(victim.stat().st_mode) == 0o600
    assert "secret" in victim.read_text()


def test_temporary_kubeconfig_is_private_regardless_of_umask(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    seen = []
    replace = os.replace

    def record_mode(source: str, target: Path) -> None:
        seen.append(stat.S_IMODE(os.stat(source).st_mode))
        replace(source, target)

    monkeypatch.setattr(os, "replace", record_mode)
    before = os.umask(0)
    try:
        write_kubeconfig(tmp_path / "config", Access("http://127.0.0.1:1", token="secret"))
    finally:
        os.umask(before)
    assert seen == [0o600]


def test_access_repr_hides_credentials() -> None:
    access = Access("http://x", token="marker-1", client_key=b"marker-2", password="marker-3")
    assert "marker" not in repr(access)


def test_url_credentials_are_stripped_from_a_kubeconfigs_server(tmp_path: Path) -> None:
    access = read_access([write(tmp_path / "config", config("https://ann:secret@sim.example.com"))])
    assert (access.server, access.username, access.password) == ("https://sim.example.com", "ann", "secret")


def test_url_credentials_are_stripped_from_server_address() -> None:
    access = find_access("https://ann:mark%40er@sim.example.com:6443/base", "", {})
    assert (access.server, access.username) == ("https://sim.example.com:6443/base", "ann")
    assert access.password == "mark@er"
    assert find_access("sim.example.com", "", {}) == Access("http://sim.example.com")
