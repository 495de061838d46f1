"""Test `snapshot save` against a real kube-apiserver that keeps its Events in a second etcd, as under kops."""

import json
from base64 import b64decode, b64encode

import pytest

from kube32_sim import Cluster
from tests.support import objects
from tests.support.etcd import running_etcd
from tests.support.real_control_plane import running_control_plane
from tests.support.secret_readers import ENCODED_PASSWORD, PASSWORD, POD_SOURCES, applied, reading_pod, secret

pytestmark = pytest.mark.slow

DOCKER_CONFIG = b64encode(json.dumps({"auths": {"example.com": {"password": PASSWORD}}}).encode()).decode()
JWT = "e30.eyJpc3MiOiJyZWFsIn0.c2ln"
TYPED_SECRETS = {
    "tls": ("kubernetes.io/tls", {"tls.crt": ENCODED_PASSWORD, "tls.key": ENCODED_PASSWORD}),
    "pull": ("kubernetes.io/dockerconfigjson", {".dockerconfigjson": DOCKER_CONFIG}),
    "token": ("kubernetes.io/service-account-token", {"token": b64encode(JWT.encode()).decode()}),
    "sh.helm.release.v1.app.v1": ("helm.sh/release.v1", {"release": ENCODED_PASSWORD}),
}


def build(kind, name, **fields):
    return {"apiVersion": "v1", "kind": kind, "metadata": {"name": name, "namespace": "default"}, **fields}


@pytest.fixture(scope="module")
def real(tmp_path_factory):
    with running_etcd(tmp_path_factory.mktemp("events"), fsync=False) as events:
        flag = f"--etcd-servers-overrides=/events#http://127.0.0.1:{events.port}"
        with running_control_plane(tmp_path_factory.mktemp("real"), extra_flags=(flag,)) as server:
            server.create(applied(secret()))
            account = server.create(build("ServiceAccount", "robot"))["metadata"]
            annotations = {f"kubernetes.io/service-account.{key}": account[key] for key in ("name", "uid")}
            for name, (secret_type, data) in TYPED_SECRETS.items():
                typed = build("Secret", name, type=secret_type, data=data)
                server.create(objects.with_metadata(typed, annotations=annotations))
            yield server


@pytest.fixture
def save(real, run_cli, tmp_path):
    """Return a function that saves the real cluster, and returns the command's stderr and the file."""

    def run(*flags):
        result = run_cli("snapshot", "save", tmp_path / "s.jsonl", "--kubeconfig", real.kubeconfig, *flags)
        assert result.exit_code == 0, result.stderr
        return result.stderr, tmp_path / "s.jsonl"

    return run


def test_every_event_is_saved_whichever_etcd_is_ahead(real, save):
    # The main etcd has a few hundred revisions.
    for count in (1, 600):
        for number in range(count):
            real.create(build("Event", f"e-{count}-{number}", involvedObject={"namespace": "default"}))
        _, path = save()
        header, *saved = map(json.loads, path.read_text().splitlines())
        assert header["spec"]["complete"]
        assert sum(obj["metadata"]["name"].startswith(f"e-{count}-") for obj in saved) == count


def test_values_are_hidden_by_default(save):
    output, path = save()
    assert "hidden in 5 objects" in output
    assert "--with-secrets" in output
    for value in (PASSWORD, ENCODED_PASSWORD, DOCKER_CONFIG, TYPED_SECRETS["token"][1]["token"]):
        assert value not in path.read_text()


def test_values_are_saved_on_request(save):
    output, path = save("--with-secrets")
    assert "hidden" not in output
    assert f'"data":{{"P":"{ENCODED_PASSWORD}"}}' in path.read_text()


@pytest.mark.parametrize("profile", ["kube32", "kubernetes"])
def test_hidden_secrets_load_and_their_pods_start(save, run_cli, profile):
    _, path = save()
    with Cluster(profile=profile, nodes="linux=1", clock="virtual") as cluster:
        result = run_cli("snapshot", "load", path, "--server", cluster.url)
        assert result.exit_code == 0, result.stderr
        assert "placeholders" in result.stderr
        for source in POD_SOURCES:
            pod = reading_pod(source, f'test "$P" = {PASSWORD}')
            pod["spec"]["imagePullSecrets"] = [{"name": "pull"}]
            cluster.create({"apiVersion": "v1", "kind": "Pod", **pod})
            cluster.wait_for(f"pod/{source.lower()}", "condition=Ready")
        for name, (_, data) in TYPED_SECRETS.items():
            assert cluster.patch(f"secret/{name}", {"metadata": {"labels": {"a": "b"}}})["data"].keys() >= data.keys()
        token = b64decode(cluster.get("secret/token")["data"]["token"]).decode()
        review = {"apiVersion": "authentication.k8s.io/v1", "kind": "TokenReview", "spec": {"token": token}}
        assert cluster.create(review)["status"]["user"]["username"] == "system:serviceaccount:default:robot"
