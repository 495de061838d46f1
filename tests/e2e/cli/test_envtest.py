"""Start the programs of `kube32-sim envtest` in the way that controller-runtime's envtest does."""

import asyncio
import re
import socket
import ssl
import subprocess
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

import aiohttp
import jwt
import pytest
from cryptography.hazmat.primitives import serialization

from kube32_sim.cli import main
from kube32_sim.cli.envtest.apiserver import build_options
from kube32_sim.cli.envtest.flags import Flags
from kube32_sim.client import DEPLOYMENTS, NAMESPACES, NODES, PODS, SERVICE_ACCOUNTS, Resource
from kube32_sim.client.http import HttpClient
from kube32_sim.client.kubeconfig import Access
from tests.support.certificates import PEM, CertificateAuthority, certificates_for
from tests.support.objects import deployment, pod
from tests.support.ports import reserve_port
from tests.support.servers import command_environment, run_python
from tests.support.waiting import WAIT_TIMEOUT, eventually
from tests.support.webhook import MUTATING, WebhookServer, expect_api_error, label_response, rule

TOKEN_REVIEWS = Resource("authentication.k8s.io", "v1", "tokenreviews")


@pytest.fixture(autouse=True)
def _isolate_environment(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    monkeypatch.setenv("PYTHONPATH", command_environment()["PYTHONPATH"])


def prepare_assets(capsys: pytest.CaptureFixture[str], *options: str) -> Path:
    assert main.run(["envtest", *options]) == 0
    return Path(capsys.readouterr().out.removesuffix("\n"))


class Environment:
    """The certificates, ports and flags of an envtest environment."""

    def __init__(self, assets: Path, directory: Path) -> None:
        self.assets = assets
        self.directory = directory
        self.etcd_url = f"http://127.0.0.1:{reserve_port()}"
        self.port = reserve_port()
        self.url = f"https://127.0.0.1:{self.port}"
        self.ca, certificate, key = certificates_for("127.0.0.1")
        (directory / "apiserver.crt").write_bytes(certificate)
        (directory / "apiserver.key").write_bytes(key)
        self.users = CertificateAuthority(directory, "client-cert-auth-ca")
        self.signer = CertificateAuthority(directory, "sa-signer")
        private = self.signer.key.private_bytes(PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())
        (directory / "sa-signer.key").write_bytes(private)

    def run_etcd(self):
        flags = [
            f"--advertise-client-urls={self.etcd_url}",
            f"--data-dir={self.directory / 'etcd'}",
            f"--listen-client-urls={self.etcd_url}",
            "--listen-peer-urls=http://localhost:0",
            "--unsafe-no-fsync=true",
        ]
        return self._run("etcd", flags, f"{self.etcd_url}/health")

    def run_apiserver(self):
        flags = [
            "--allow-privileged=true",
            "--authorization-mode=RBAC",
            "--bind-address=127.0.0.1",
            f"--cert-dir={self.directory}",
            f"--client-ca-file={self.users.file}",
            "--disable-admission-plugins=ServiceAccount",
            f"--etcd-servers={self.etcd_url}",
            f"--secure-port={self.port}",
            f"--service-account-issuer={self.url}/",
            f"--service-account-key-file={self.signer.file}",
            f"--service-account-signing-key-file={self.directory / 'sa-signer.key'}",
            "--service-cluster-ip-range=10.0.0.0/24",
        ]
        return self._run("kube-apiserver", flags, f"{self.url}/healthz")

    def connect(self, user: str = "admin", group: str = "system:masters") -> HttpClient:
        pem = self.users.client(user, [group]).read_bytes()
        return HttpClient(Access(self.url, ca=self.ca, client_certificate=pem, client_key=pem))

    @asynccontextmanager
    async def _run(self, program: str, flags: list[str], health_url: str) -> AsyncIterator[None]:
        log = self.directory / f"{program}.log"
        with log.open("w") as output:
            environment = {"PATH": "/usr/bin:/bin", "HOME": str(self.directory)}
            process = await asyncio.create_subprocess_exec(
                self.assets / program, *flags, stdout=output, stderr=output, cwd=self.directory, env=environment
            )

        async def is_healthy() -> bool:
            assert process.returncode is None, log.read_text()
            try:
                async with session.get(health_url, ssl=False) as response:
                    return response.status == 200
            except aiohttp.ClientError, ssl.SSLError:
                return False

        try:
            async with aiohttp.ClientSession() as session:
                await eventually(is_healthy, f"{program} is healthy")
            yield
        finally:
            if process.returncode is None:
                process.terminate()
            code = await asyncio.wait_for(process.wait(), WAIT_TIMEOUT)
        assert code == 0, log.read_text()
        assert "(kube32-sim): warning" not in log.read_text()


async def test_programs_serve_a_bare_api_server(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    environment = Environment(prepare_assets(capsys), tmp_path)
    async with environment.run_etcd(), environment.run_apiserver(), environment.connect() as admin:
        assert (await admin.list(NODES)).items == []
        assert (await admin.list(SERVICE_ACCOUNTS, "default")).items == []
        async with environment.connect("jane", "developers") as jane:
            assert 'User "jane" cannot list' in (await expect_api_error(jane.list(PODS, "default"))).message

        await admin.create(SERVICE_ACCOUNTS, "default", {"metadata": {"name": "robot"}})
        issued = await admin.create(SERVICE_ACCOUNTS, "default", {"spec": {}}, subresource="token", name="robot")
        token = issued["status"]["token"]
        issuer = f"{environment.url}/"
        jwk = jwt.get_algorithm_by_name("ES256").to_jwk(environment.signer.key.public_key(), as_dict=True)
        jwt.decode(token, jwt.PyJWK(jwk), ["ES256"], issuer=issuer, audience=issuer)
        review = await admin.create(TOKEN_REVIEWS, "", {"spec": {"token": token}})
        assert review["status"]["user"]["username"] == "system:serviceaccount:default:robot"

        async with WebhookServer().serving() as server:
            server.handlers["mutate"] = lambda request: label_response("mutated")
            webhook = {
                "name": "mutate.example.com",
                "clientConfig": server.client("/mutate"),  # envtest joins the path to the host with a second slash.
                "rules": [rule(["pods"], ["CREATE"])],
                "sideEffects": "None",
                "admissionReviewVersions": ["v1"],
            }
            await admin.create(MUTATING, "", {"metadata": {"name": "mutate"}, "webhooks": [webhook]})
            created = await admin.create(PODS, "default", pod("web"))
        assert created["metadata"]["labels"] == {"mutated": "1"}
        assert "serviceAccountName" not in created["spec"]
    assert not (tmp_path / ".kube").exists()


@pytest.mark.slow
async def test_pods_run_with_controllers_and_objects_survive_a_restart(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    environment = Environment(prepare_assets(capsys, "--controllers"), tmp_path)

    async def is_available() -> bool:
        return "availableReplicas" in (await admin.get(DEPLOYMENTS, "kept", "web"))["status"]

    async with environment.run_etcd():
        async with environment.run_apiserver(), environment.connect() as admin:
            await admin.create(NAMESPACES, "", {"metadata": {"name": "kept"}})
        async with environment.run_apiserver(), environment.connect() as admin:
            await admin.create(DEPLOYMENTS, "kept", {**deployment("web"), "metadata": {"name": "web"}})
            await eventually(is_available, "the Deployment is available")


def test_help_does_not_offer_the_insecure_port(capsys: pytest.CaptureFixture[str]) -> None:
    assets = prepare_assets(capsys)
    for program in ("etcd", "kube-apiserver"):
        text = subprocess.run([assets / program, "--help"], capture_output=True, text=True, check=True).stdout
        assert not re.search(r"(?m)^\s*--insecure-port\b", text)


def test_each_set_of_options_has_its_own_directory(capsys: pytest.CaptureFixture[str]) -> None:
    assert prepare_assets(capsys) == prepare_assets(capsys) != prepare_assets(capsys, "--controllers")
    assert prepare_assets(capsys, "--nodes", "2") == prepare_assets(capsys, "--controllers")


@pytest.mark.parametrize("detour", [".", "typo/.."])
def test_nothing_is_written_through_a_link(tmp_path: Path, detour: str, capsys: pytest.CaptureFixture[str]) -> None:
    (tmp_path / "etcd").symlink_to("real-etcd")
    assert main.run(["envtest", "--bin-dir", str(tmp_path / detour)]) == 1
    assert "etcd is a link" in capsys.readouterr().err
    assert [path.name for path in tmp_path.iterdir()] == ["etcd"]


@pytest.mark.parametrize("detour", [".", "typo/.."])
def test_other_programs_are_not_overwritten(tmp_path: Path, detour: str, capsys: pytest.CaptureFixture[str]) -> None:
    (tmp_path / "kube-apiserver").write_text("the real one")
    assert main.run(["envtest", "--bin-dir", str(tmp_path / detour)]) == 1
    assert "kube-apiserver is another program" in capsys.readouterr().err
    assert [path.name for path in tmp_path.iterdir()] == ["kube-apiserver"]


@pytest.mark.slow
def test_busy_port_error_names_no_option_of_serve() -> None:
    with socket.create_server(("127.0.0.1", 0)) as taken:
        flags = ["--bind-address=127.0.0.1", f"--secure-port={taken.getsockname()[1]}"]
        result = run_python("-m", "kube32_sim.cli.envtest.apiserver", *flags)
    assert result.stderr.endswith("Address already in use\n")


def test_flags_without_effect_are_named_in_warnings(capsys: pytest.CaptureFixture[str]) -> None:
    arguments = "--feature-gates A=true --allow-privileged=false -v=4 --authorization-mode=Node,RBAC --insecure-port=0"
    options = build_options(Flags("kube-apiserver", arguments.split()))
    assert options.authorization_mode == "RBAC"
    warned = re.findall(r"warning: --([\w-]+)", capsys.readouterr().err)
    assert warned == ["authorization-mode", "feature-gates", "allow-privileged"]


@pytest.mark.parametrize(
    ("arguments", "option", "value"),
    [
        ("", "enabled_plugins", {"ServiceAccount"}),
        (
            "--disable-admission-plugins=ServiceAccount --disable-admission-plugins Priority,LimitRanger,",
            "disabled_plugins",
            {"ServiceAccount", "Priority", "LimitRanger"},
        ),
        ("--profiling --secure-port 1 --secure_port=2 --secure-port= --logtostderr", "port", 2),
        ("--cert-dir=missing", "tls_self_signed", True),
        ("--tls-cert-file=cert --tls-private-key-file=key", "tls_key", Path("key")),
        ("--authorization-mode=Webhook", "authorization_mode", "AlwaysDeny"),
        ("--service-cluster-ip-range=fd00::/112,10.1.0.0/24", "service_cluster_ip_range", "10.1.0.0/24"),
    ],
)
def test_flags_become_options(arguments: str, option: str, value: object) -> None:
    assert getattr(build_options(Flags("", arguments.split(" "))), option) == value
