"""Decide how a command that the server advises names its cluster, which depends on who will read it."""

from dataclasses import dataclass, field
from hmac import compare_digest
from pathlib import Path

from kube32_sim.apimachinery.output.commands import Commands
from kube32_sim.apimachinery.util.hosts import is_loopback, parse_host
from kube32_sim.apiserver.registry.interfaces import HttpRequest
from kube32_sim.client.kubeconfig import CONTEXT_NAME, Access


@dataclass
class ClusterAddress:
    """How the cluster's owner reaches it. The engine fills this in once the server listens."""

    access: Access = field(default_factory=lambda: Access(""))
    kubeconfig: Path | None = None

    def build_commands(self, request: HttpRequest | None = None) -> Commands:
        """Return the builder for the sender of a request or, without one, for a caller in this process.

        - Without authentication, the URL is enough.
        - The owner gets the path of the kubeconfig.
        - Anyone else has a kubeconfig that we cannot know. A copy of the owner's has our context, so the command names
          that. It fails in a shell that selects no such context, and never sends another context's credentials.
        """
        scheme, _, authority = self.access.server.partition("://")
        is_local = has_owner_token = True
        if request is not None:
            host = request.headers.get("Host", "")
            # A proxy on this machine forwards remote readers too, but they have used another name.
            is_local = all(map(self._is_this_machine, (request.remote or "", parse_host(host))))
            credentials = request.headers.get("Authorization", "").encode(errors="replace")
            has_owner_token = compare_digest(credentials, f"Bearer {self.access.token}".encode())
            authority = host if parse_host(host) else authority
        url = f"{scheme}://{authority}"
        if scheme == "http":
            return Commands(server=url, is_local=is_local)
        if is_local and has_owner_token and self.kubeconfig is not None:
            return Commands(kubeconfigs=(str(self.kubeconfig),), context=CONTEXT_NAME)
        return Commands(context=CONTEXT_NAME, server=url, is_local=False, shares_machine=is_local)

    def _is_this_machine(self, host: str) -> bool:
        return is_loopback(host) or host == parse_host(self.access.server.partition("://")[2])
