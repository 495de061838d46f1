"""Install a tiny package with the real uv and pip, from an index on loopback that only pip's settings name."""

import hashlib
import io
import os
import shlex
import ssl
import subprocess
import sys
import threading
import venv
import zipfile
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from urllib.parse import urlsplit

import pytest
from uv import find_uv_bin

from tests.support.certificates import certificates_for
from tests.support.ports import reserve_port
from tools import installer
from tools.installer import Installer

REAL_UV = f'#!/bin/sh\nexec {shlex.quote(find_uv_bin())} "$@"\n'


def build_wheel(name: str, path: str, content: str) -> bytes:
    """Return a wheel of version 1 that holds one executable file."""
    files = {
        path: content,
        f"{name}-1.dist-info/METADATA": f"Metadata-Version: 2.1\nName: {name}\nVersion: 1\n",
        f"{name}-1.dist-info/WHEEL": "Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: py3-none-any\n",
    }
    record = f"{name}-1.dist-info/RECORD"
    files[record] = "".join(f"{file},,\n" for file in (*files, record))
    with zipfile.ZipFile(buffer := io.BytesIO(), "w") as wheel:
        for file, text in files.items():
            info = zipfile.ZipInfo(file)
            info.external_attr = 0o100755 << 16
            wheel.writestr(info, text)
    return buffer.getvalue()


class IndexHandler(BaseHTTPRequestHandler):
    server: Index

    def do_GET(self) -> None:
        name, _, file = urlsplit(self.path).path.removeprefix("/simple/").partition("/")
        if name not in self.server.wheels:
            self.send_error(404)
            return
        body = self.server.wheels[name] if file else f'<a href="{name}-1-py3-none-any.whl">wheel</a>'.encode()
        self.send_response(200)
        self.send_header("Content-Type", "application/octet-stream" if file else "text/html")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_: object) -> None:
        pass


class Index(ThreadingHTTPServer):
    """A package index. It ignores the host in a request, so it also serves as a proxy."""

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), IndexHandler)
        self.address = f"127.0.0.1:{self.server_port}"
        self.wheels: dict[str, bytes] = {}
        self.locked: dict[str, str] = {}

    def publish(self, name: str, path: str, content: str) -> None:
        self.wheels[name] = build_wheel(name, path, content)
        self.locked[name] = f"{name}==1 \\\n    --hash=sha256:{hashlib.sha256(self.wheels[name]).hexdigest()}\n"


class Machine:
    """A user's pip settings and `PATH`, and an environment without pip."""

    def __init__(self, directory: Path, index: Index) -> None:
        self.directory = directory
        self.index = index
        self.venv = directory / ".venv"
        self.python = str(self.venv / "bin/python")
        venv.create(self.venv, symlinks=True)
        self.configure_pip(f"http://{index.address}/simple")

    def configure_pip(self, url: str, *settings: str) -> None:
        # This section overrides whatever the host's own files say.
        lines = ["[install]", f"index-url = {url}", f"extra-index-url = {url}", "retries = 0", *settings]
        (self.directory / "pip.conf").write_text("\n".join(lines))

    def put_uv_on_path(self, script: str = REAL_UV) -> None:
        (self.directory / "uv").write_text(script)
        (self.directory / "uv").chmod(0o755)

    def install(self) -> None:
        Installer(self.venv, self.python, self.index.locked).install_locked([self.index.locked["blinky"]])

    def find_installer(self) -> str:
        """Return which program installed the package, after checking that it can be imported."""
        subprocess.run([self.python, "-c", "import blinky"], check=True)
        [record] = self.venv.glob("lib/*/site-packages/blinky-1.dist-info/INSTALLER")
        return record.read_text().strip()


@pytest.fixture
def index() -> Iterator[Index]:
    with Index() as server:
        server.publish("blinky", "blinky.py", "")
        server.publish("uv", "uv-1.data/scripts/uv", REAL_UV)
        thread = threading.Thread(target=server.serve_forever, args=(0.01,))
        thread.start()
        yield server
        server.shutdown()
        thread.join()


@pytest.fixture
def machine(tmp_path: Path, index: Index, monkeypatch: pytest.MonkeyPatch) -> Machine:
    for name in list(os.environ):
        if name.startswith(("PIP_", "UV_", "SSL_")) or name.upper().endswith(("_PROXY", "_CA_BUNDLE")):
            monkeypatch.delenv(name)
    variables = {
        "PATH": str(tmp_path),
        "PIP_CONFIG_FILE": str(tmp_path / "pip.conf"),
        "XDG_CACHE_HOME": str(tmp_path / "cache"),
        "UV_NO_CONFIG": "1",
        "UV_HTTP_RETRIES": "0",
        "HTTPS_PROXY": f"http://127.0.0.1:{reserve_port()}",  # Nothing listens there, so PyPI cannot be reached.
        "NO_PROXY": "127.0.0.1",
    }
    for name, value in variables.items():
        monkeypatch.setenv(name, value)
    return Machine(tmp_path, index)


def test_locked_uv_is_downloaded_and_uses_the_index_of_pip(machine: Machine, capfd: pytest.CaptureFixture[str]) -> None:
    (machine.venv / "uv.partial/bin").mkdir(parents=True)  # An earlier download was interrupted.
    machine.install()
    assert machine.find_installer() == "uv"
    assert capfd.readouterr() == ("", "run.py: installing the locked packages\nrun.py: downloading uv\n")
    assert Installer(machine.venv, machine.python, {}).list_installed() == ["blinky"]


def test_uv_on_path_uses_the_certificate_of_pip(machine: Machine, index: Index, tmp_path: Path) -> None:
    authority, certificate, key = certificates_for("127.0.0.1")
    (tmp_path / "company.pem").write_bytes(authority)
    (tmp_path / "server.pem").write_bytes(certificate + key)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(tmp_path / "server.pem")
    index.get_request = lambda: (context.wrap_socket(index.socket.accept()[0], server_side=True), ("127.0.0.1", 0))
    machine.configure_pip(f"https://{index.address}/simple", f"cert = {tmp_path}/company.pem")
    machine.put_uv_on_path()
    machine.install()
    assert machine.find_installer() == "uv"
    assert not (machine.venv / "uv").exists()


def test_uv_uses_the_proxy_of_pip(machine: Machine, index: Index) -> None:
    machine.configure_pip(f"http://127.0.0.1:{reserve_port()}/simple", f"proxy = http://{index.address}")
    machine.put_uv_on_path()
    machine.install()
    assert machine.find_installer() == "uv"


def test_uv_looks_past_an_index_whose_wheel_is_for_another_python(
    machine: Machine, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "extra/blinky").mkdir(parents=True)
    (tmp_path / "extra/blinky/index.html").write_text('<a href="blinky-1-cp399-cp399-linux_x86_64.whl">wheel</a>')
    monkeypatch.setenv("PIP_EXTRA_INDEX_URL", (tmp_path / "extra").as_uri())
    machine.put_uv_on_path()
    machine.install()
    assert machine.find_installer() == "uv"


def test_uv_uses_only_the_directory_of_an_offline_pip(machine: Machine, index: Index, tmp_path: Path) -> None:
    (tmp_path / "blinky-1-py3-none-any.whl").write_bytes(index.wheels["blinky"])
    machine.configure_pip(f"http://127.0.0.1:{reserve_port()}/simple", "no-index = yes", f"find-links = {tmp_path}")
    machine.put_uv_on_path()
    machine.install()
    assert machine.find_installer() == "uv"


@pytest.mark.parametrize(
    ("script", "reason"),
    [
        ("#!/missing/ld-linux.so\n", "uv cannot run: No such file or directory"),
        ("#!/bin/sh\nkill -KILL $$\n", "uv failed: exit status -9"),
        pytest.param("#!/bin/sh\n", "uv did not install blinky", marks=pytest.mark.slow),
    ],
    ids=["cannot start", "crashes", "installs nothing"],
)
def test_pip_installs_where_uv_cannot_run(
    script: str, reason: str, machine: Machine, capfd: pytest.CaptureFixture[str]
) -> None:
    machine.put_uv_on_path(script)
    machine.install()
    assert machine.find_installer() == "pip"
    assert f"using pip, which is slower, because {reason}\n" in capfd.readouterr().err


@pytest.mark.slow
def test_uv_with_another_hash_is_not_run(machine: Machine, index: Index) -> None:
    index.wheels["uv"] = build_wheel("uv", "uv-1.data/scripts/uv", REAL_UV + "# changed")
    machine.install()
    assert machine.find_installer() == "pip"


@pytest.mark.slow
def test_package_with_another_hash_is_not_installed(machine: Machine, index: Index) -> None:
    index.wheels["blinky"] = build_wheel("blinky", "blinky.py", "# changed")
    machine.put_uv_on_path()
    with pytest.raises(SystemExit, match="the installation failed"):
        machine.install()
    assert list(machine.venv.rglob("blinky*")) == []


@pytest.mark.parametrize(
    ("script", "program"), [(REAL_UV, "uv"), pytest.param("", "pip", marks=pytest.mark.slow)], ids=["uv", "pip"]
)
def test_half_installed_package_is_completed(script: str, program: str, machine: Machine) -> None:
    machine.put_uv_on_path()
    machine.install()
    next(machine.venv.rglob("blinky.py")).unlink()
    machine.put_uv_on_path(script)
    machine.install()
    assert machine.find_installer() == program


@pytest.mark.slow
def test_error_without_a_network_names_it_and_the_next_run_succeeds(machine: Machine, index: Index) -> None:
    machine.configure_pip(f"http://127.0.0.1:{reserve_port()}/simple")
    with pytest.raises(SystemExit, match="It needs a network connection to PyPI, or to the index in pip's settings"):
        machine.install()
    machine.configure_pip(f"http://{index.address}/simple")
    machine.install()
    assert machine.find_installer() == "uv"


@pytest.mark.slow
def test_pip_that_would_install_elsewhere_is_not_run(machine: Machine, index: Index, tmp_path: Path) -> None:
    machine.configure_pip(f"http://{index.address}/simple", f"target = {tmp_path}/elsewhere")
    with pytest.raises(SystemExit, match=r"pip's setting install\.target would install outside of"):
        machine.install()
    assert not (tmp_path / "elsewhere").exists()


def test_python_without_pip_takes_the_index_from_the_variable(
    machine: Machine, index: Index, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(installer, "find_pip", lambda: None)
    monkeypatch.setenv("PIP_INDEX_URL", f"http://{index.address}/simple")
    machine.put_uv_on_path()
    machine.install()
    assert machine.find_installer() == "uv"


def test_python_without_pip_says_why_uv_failed(machine: Machine, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(installer, "find_pip", lambda: None)
    machine.put_uv_on_path("#!/bin/sh\nexit 3\n")
    monkeypatch.setattr(sys, "base_prefix", sys.prefix)
    with pytest.raises(SystemExit, match=r"^run\.py: uv failed: exit status 3; fix that, or install pip "):
        machine.install()


def test_pip_in_the_current_directory_is_not_run(machine: Machine, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(machine.directory)
    Path("pip.py").write_text("open('has-run', 'w').close()")
    machine.install()
    assert not Path("has-run").exists()
    assert machine.find_installer() == "uv"


def test_activated_environment_gets_no_bytecode(machine: Machine, monkeypatch: pytest.MonkeyPatch) -> None:
    activated = machine.directory / "activated"
    venv.create(activated, symlinks=True)
    [site] = activated.glob("lib/python3.*/site-packages")
    (site / "pip.py").write_text(f"print(\"global.index-url='http://{machine.index.address}/simple'\")")
    monkeypatch.setattr(sys, "executable", str(activated / "bin/python"))
    monkeypatch.delenv("PYTHONDONTWRITEBYTECODE", raising=False)
    machine.put_uv_on_path()
    machine.install()
    assert os.listdir(site) == ["pip.py"]
