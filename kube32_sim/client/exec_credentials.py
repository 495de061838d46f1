"""Run a kubeconfig's exec credential plugin and cache the credential until it expires."""

from __future__ import annotations

import asyncio
import math
import shutil
import ssl
import sys
import tempfile
import threading
from concurrent.futures import Future
from dataclasses import dataclass, field

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.clock import RealClock, parse_time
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
        # load_kube_config() only logs plugin errors and continues anonymously, so call the provider directly.
        from kubernetes.config import ConfigException
        from kubernetes.config.exec_provider import ExecProvider
        from kubernetes.config.kube_config import ConfigNode

        name = f'credential plugin "{self.config["command"]}"'
        mode = self.config.get("interactiveMode")
        interactive = mode != "Never" and sys.stdin is not None and sys.stdin.isatty()
        if mode == "Always" and not interactive:
            raise ExecPluginError(f"{name} has interactiveMode Always, but standard input is not a terminal")
        try:
            provider = ExecProvider(ConfigNode("exec", self.config), None, ConfigNode("cluster", self._cluster))
            if (
                not interactive
                and shutil.which("/bin/sh")
                and shutil.which(provider.args[0], path=provider.env.get("PATH"))
            ):
                # The provider always passes on standard input, which may hold the manifests of `preview -f -`.
                provider.args[:0] = ["/bin/sh", "-c", 'exec "$@" </dev/null', "sh"]
            credential = self._cached = _parse_status(provider.run())
        except FileNotFoundError:
            hint = self.config.get("installHint") or "install it, or correct exec.command in the kubeconfig"
            raise ExecPluginError(f"{name} was not found: {hint}") from None
        except OSError as error:
            raise ExecPluginError(f"cannot run {name}: {error.strerror}") from None
        except (ConfigException, ValueError) as error:
            raise ExecPluginError(f"{name} failed: {str(error).removeprefix('exec: ')}") from None
        except TypeError:
            raise ExecPluginError(f"{name} failed: its output is not an ExecCredential") from None
        except AttributeError:  # On a terminal, the provider tries to quote stderr without having captured it.
            raise ExecPluginError(f"{name} failed: it exited with a nonzero status") from None
        return credential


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
            load_client_certificate(ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT), certificate.encode(), key.encode())
        except ssl.SSLError:
            raise ValueError("status.clientCertificateData and clientKeyData must be a matching PEM pair") from None
    elif not token:
        raise ValueError("status has neither a token nor a client certificate")
    try:
        expires_at = parse_time(expiry) if expiry else math.inf
    except ValueError:
        raise ValueError(f'status.expirationTimestamp "{expiry}" is not an RFC 3339 time') from None
    return Credential(token, certificate.encode(), key.encode(), expires_at)


def load_client_certificate(context: ssl.SSLContext, certificate: bytes, key: bytes) -> None:
    """Load a PEM key pair through a private temporary file, because `ssl` cannot load one from memory."""
    with tempfile.NamedTemporaryFile() as file:
        file.write(certificate + b"\n" + key)
        file.flush()
        context.load_cert_chain(file.name)
