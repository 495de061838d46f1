"""Run a kubeconfig's exec credential plugin and cache the credential until it expires."""

import asyncio
import json
import math
import os
import shutil
import ssl
import subprocess
import sys
import threading
from concurrent.futures import Future
from dataclasses import dataclass, field

from kube32_sim.apimachinery.clock.real import RealClock
from kube32_sim.apimachinery.clock.timestamps import parse_time
from kube32_sim.apimachinery.inputs.pem import load_key_pair
from kube32_sim.apimachinery.inputs.text import InputError
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.options import CommandError


class ExecPluginError(CommandError):
    """A credential plugin is missing, failed, or returned an invalid credential."""


@dataclass(frozen=True, slots=True)
class Credential:
    """A bearer token, a PEM client certificate with its key, or both. `expires_at` is a Unix time or infinity."""

    token: str = field(repr=False)
    certificate: bytes
    key: bytes = field(repr=False)
    expires_at: float


class ExecPlugin:
    """A credential plugin, shared by all clients of one kubeconfig user.

    Args:
        config: The user's `exec` section.
        cluster: Passed to the plugin if `provideClusterInfo` is set.
    """

    def __init__(self, config: JsonObject, cluster: JsonObject) -> None:
        self.config = config
        self._cluster = cluster
        self._clock = RealClock()
        self._cached: Credential | None = None
        self._refresh: Future[Credential] | None = None

    async def get_credential(self) -> Credential:
        """Return the cached credential, or refresh it without blocking the event loop.

        Concurrent callers share one run of the plugin.

        Raises:
            ExecPluginError: The refresh failed. The next call tries again.
        """
        if self._cached is not None and self._clock.now() < self._cached.expires_at:
            return self._cached
        if self._refresh is None or self._refresh.done():
            self._refresh = Future()
            self._refresh.set_running_or_notify_cancel()  # A cancelled caller must not cancel the others.
            # Executor threads are joined at exit, so a plugin waiting for a login would prevent shutdown.
            threading.Thread(target=self._run_and_set_result, args=(self._refresh,), daemon=True).start()
        return await asyncio.wrap_future(self._refresh)

    def _run_and_set_result(self, future: Future[Credential]) -> None:
        try:
            future.set_result(self.run())
        except Exception as error:
            future.set_exception(error)

    def invalidate(self, credential: Credential) -> None:
        """Discard a credential that the server rejected, unless it has already been replaced."""
        if self._cached is credential:
            self._cached = None

    def run(self) -> Credential:
        """Run the plugin, wait for it to exit, and cache its credential.

        Raises:
            ExecPluginError: The plugin did not return a valid credential.
        """
        name = f'credential plugin "{self.config["command"]}"'
        mode = self.config.get("interactiveMode")
        interactive = mode != "Never" and sys.stdin is not None and sys.stdin.isatty()
        if mode == "Always" and not interactive:
            raise ExecPluginError(f"{name} has interactiveMode Always, but standard input is not a terminal")
        try:
            output = self._run_command(interactive)
            credential = _parse_credential(output, self.config["apiVersion"])
        except FileNotFoundError:
            hint = self.config.get("installHint") or "install it, or correct exec.command in the kubeconfig"
            raise ExecPluginError(f"{name} was not found: {hint}") from None
        except OSError as error:
            raise ExecPluginError(f"cannot run {name}: {error.strerror}") from None
        except ValueError as error:
            raise ExecPluginError(f"{name} failed: {error}") from None
        self._cached = credential
        return credential

    def _run_command(self, interactive: bool) -> bytes:
        """Return the plugin's standard output, raising ValueError if it exits with an error."""
        spec: JsonObject = {"interactive": interactive}
        if self.config.get("provideClusterInfo"):
            spec["cluster"] = self._cluster
        request = {"apiVersion": self.config["apiVersion"], "kind": "ExecCredential", "spec": spec}
        environment = os.environ | {entry["name"]: entry["value"] for entry in self.config.get("env") or ()}
        environment["KUBERNETES_EXEC_INFO"] = json.dumps(request, default=str)  # YAML values can be dates.
        # On Windows, only which() finds commands such as gcloud.cmd by their bare name.
        command = shutil.which(self.config["command"], path=environment.get("PATH")) or self.config["command"]
        # Login instructions must appear while the plugin waits, even if our standard input is a pipe.
        show_stderr = interactive or (sys.stderr is not None and sys.stderr.isatty())
        process = subprocess.run(
            [command, *(self.config.get("args") or ())],
            env=environment,
            stdin=None if interactive else subprocess.DEVNULL,  # A pipe may hold the manifests of `preview -f -`.
            stdout=subprocess.PIPE,
            stderr=None if show_stderr else subprocess.PIPE,
            check=False,
        )
        if process.returncode != 0:
            stderr = (process.stderr or b"").decode(errors="replace").strip()
            raise ValueError(f"process returned {process.returncode}" + (f". {stderr}" if stderr else ""))
        return process.stdout


def _parse_credential(output: bytes, api_version: str) -> Credential:
    """Convert a plugin's output, raising ValueError unless it is a valid ExecCredential of the requested version."""
    try:
        response = json.loads(output)
    except ValueError as error:
        raise ValueError(f"failed to decode its output: {error}") from None
    if not isinstance(response, dict) or response.get("kind") != "ExecCredential":
        raise ValueError("its output is not an ExecCredential")
    if response.get("apiVersion") != api_version:
        raise ValueError(f"its apiVersion {response.get('apiVersion')} does not match exec.apiVersion {api_version}")
    return _parse_status(response.get("status"))


def _parse_status(status: object) -> Credential:
    """Convert the status of an ExecCredential, raising ValueError if it is invalid."""
    if not isinstance(status, dict):
        raise ValueError("status must be an object")
    fields = ("token", "clientCertificateData", "clientKeyData", "expirationTimestamp")
    for name in fields:
        if not isinstance(status.get(name), str | None):
            raise ValueError(f"status.{name} must be a string")
    token, certificate, key, expiry = (status.get(name) or "" for name in fields)
    if not token.isprintable():
        raise ValueError("status.token must not contain newlines or other control characters")
    if certificate or key:
        try:
            load_key_pair(ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT), certificate.encode(), key.encode())
        except InputError:
            raise ValueError("status.clientCertificateData and clientKeyData must be a matching PEM pair") from None
    elif not token:
        raise ValueError("status has neither a token nor a client certificate")
    try:
        expires_at = parse_time(expiry) if expiry else math.inf
    except ValueError:
        raise ValueError(f'status.expirationTimestamp "{expiry}" is not an RFC 3339 time') from None
    return Credential(token, certificate.encode(), key.encode(), expires_at)
