"""Send a local program's HTTP and TCP probes and its HTTP hooks, in real time."""

import asyncio
import socket
import ssl
from contextlib import suppress
from typing import NamedTuple, get_args
from urllib.parse import urljoin, urlsplit

import aiohttp

from kube32_sim.apimachinery.clock.real import RealClock
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.dialers import Dialer, open_session
from kube32_sim.apimachinery.util.hosts import is_loopback
from kube32_sim.kubelet.runtime.interface import (
    HookKind,
    ProbeKind,
    ProbeResult,
    find_handler_port,
    get_hook,
    get_network_action,
)
from kube32_sim.version import KUBERNETES_RELEASE

# While a new program refuses connections, a probe or hook tries again at this interval.
_RETRY_SECONDS = 0.2
# A postStart hook waits at most this long for the program to open its port.
_POST_START_SECONDS = 10.0
# Like upstream's kubelet, give up on a chain of redirects after this many requests.
_MAX_REQUESTS = 10
# Like upstream's kubelet, read at most this much of a response's body.
_MAX_BODY_BYTES = 10 << 10
# Accept response headers up to this size, which is the default limit of Go's HTTP client.
_MAX_HEADER_BYTES = 10 << 20
_DIAL_SECONDS = 10.0
_REDIRECTS = (301, 302, 303, 307, 308)
_HOST = "127.0.0.1"


class _Answer(NamedTuple):
    """The outcome of one request. `status` is 0 unless there was an HTTP response."""

    status: int = 0
    error: str = ""
    is_refused: bool = False


class Prober:
    """Sends the requests of one attempt. The kubelet decides which probes apply, and what follows from the answers."""

    def __init__(self, spec: JsonObject, dial: Dialer) -> None:
        self._spec = spec
        self._dial = dial
        self._real = RealClock()
        self._started = asyncio.Event()
        self._started_at = 0.0
        self._next_times: dict[ProbeKind, float] = {}
        self._missing_successes: dict[ProbeKind, int] = {}
        self._running_hooks: set[HookKind] = set()

    @property
    def is_awaited(self) -> bool:
        """Whether a hook is running, or a probe is failing or has yet to pass."""
        return bool(self._running_hooks) or any(self._missing_successes.values())

    def start(self) -> None:
        """Record that the process has started. Nothing is sent before that, and delays count from now."""
        self._started_at = self._real.monotonic()
        self._started.set()

    async def probe(self, kind: ProbeKind) -> ProbeResult:
        """Wait until a probe is next due, and send it."""
        settings = self._spec[f"{kind}Probe"]
        period = settings.get("periodSeconds") or 10
        threshold = settings.get("successThreshold") or 1
        missing = self._missing_successes.setdefault(kind, 0 if kind == "liveness" else threshold)
        await self._started.wait()
        due = self._next_times.get(kind, self._started_at + (settings.get("initialDelaySeconds") or 0))
        await self._real.sleep(due - self._real.monotonic())
        # A real kubelet sends the first probe at some time during the first period. Choose the moment at which the
        # port opens, so that a test does not wait for a whole period because the probe came just too early.
        answer, sent_at = await self._send_when_open(
            settings, "kube-probe", timeout=settings.get("timeoutSeconds") or 1, latest=self._started_at + period
        )
        self._next_times[kind] = sent_at + period
        has_bad_status = answer.status != 0 and not 200 <= answer.status < 400
        failure = f"HTTP probe failed with statuscode: {answer.status}" if has_bad_status else answer.error
        self._missing_successes[kind] = threshold if failure else max(0, missing - 1)
        return ProbeResult(not failure, failure, stable=False)

    async def run_hook(self, kind: HookKind) -> bool:
        """Send a hook, and return whether it has succeeded. As upstream, any response counts, whatever its status."""
        hook = get_hook(self._spec, kind)
        if "httpGet" not in hook:
            return False  # The API accepts `tcpSocket` in a hook, but a kubelet cannot run it.
        self._running_hooks.add(kind)
        await self._started.wait()
        latest = self._started_at + (_POST_START_SECONDS if kind == "postStart" else 0)
        answer, _ = await self._send_when_open(hook, "kube-lifecycle", timeout=None, latest=latest)
        self._running_hooks.discard(kind)
        return not answer.error

    async def _send_when_open(
        self, handler: JsonObject, agent: str, *, timeout: float | None, latest: float
    ) -> tuple[_Answer, float]:
        """Send a request once its port is open, or at the time `latest`. Return the answer and when it was sent."""
        while True:
            sent_at = self._real.monotonic()
            answer = await self._send(handler, agent, timeout)
            if not answer.is_refused or sent_at >= latest:
                return answer, sent_at
            await self._real.sleep(_RETRY_SECONDS)

    async def _send(self, handler: JsonObject, agent: str, timeout: float | None) -> _Answer:
        port = find_handler_port(self._spec, handler)
        if port is None:
            return _Answer(error="the container declares no port with that name")
        action = handler.get("httpGet")
        url = _build_url(action, port) if action else ""
        prefix = f'Get "{url}": ' if action else ""
        loop = asyncio.get_running_loop()

        async def dial(port: int) -> socket.socket:
            # Finding the owner of a port can be slow on a busy machine, which must not count against the program.
            limit.reschedule(None)
            async with asyncio.timeout(_DIAL_SECONDS):
                connection = await self._dial(port)
            limit.reschedule(None if timeout is None else loop.time() + timeout)
            return connection

        try:
            async with asyncio.timeout(None) as limit:
                if action:
                    return _Answer(await _get(dial, url, _build_headers(action, agent)))
                (await dial(port)).close()
                return _Answer()
        except TimeoutError:
            return _Answer(error=f"{prefix}context deadline exceeded")
        except aiohttp.ServerDisconnectedError:
            return _Answer(error=f"{prefix}EOF")
        except (aiohttp.ClientError, OSError, ValueError) as error:
            is_refused = any(isinstance(each, ConnectionRefusedError) for each in (error, error.__cause__))
            return _Answer(error=f"{prefix}{error}", is_refused=is_refused)


async def _get(dial: Dialer, url: str, headers: list[tuple[str, str]]) -> int:
    """Return a response's status. Like a kubelet, follow no redirect to another host."""
    for _ in range(_MAX_REQUESTS):
        status, location = await _get_once(dial, url, headers)
        if not location or urlsplit(url := urljoin(url, location)).hostname != _HOST:
            return status
    raise ValueError(f"stopped after {_MAX_REQUESTS} redirects")


async def _get_once(dial: Dialer, url: str, headers: list[tuple[str, str]]) -> tuple[int, str | None]:
    """Return a response's status and the target of its redirect. Like a kubelet, verify no certificate."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    has_dialed = False

    async def dial_once(port: int) -> socket.socket:
        # If a server closes the connection without a response, aiohttp repeats the request. That would hide the
        # failure of a probe, and run a hook twice.
        nonlocal has_dialed
        if has_dialed:
            raise aiohttp.ServerDisconnectedError
        has_dialed = True
        return await dial(port)

    async with (
        open_session(dial_once, context) as session,
        session.get(
            url,
            headers=headers,
            skip_auto_headers=["Accept-Encoding"],
            auto_decompress=False,
            allow_redirects=False,
            max_field_size=_MAX_HEADER_BYTES,
        ) as response,
    ):
        # Closing the connection before the body has arrived would make the program log a broken pipe.
        with suppress(asyncio.IncompleteReadError):
            await response.content.readexactly(_MAX_BODY_BYTES)
        return response.status, response.headers.get("Location") if response.status in _REDIRECTS else None


def _build_url(action: JsonObject, port: int) -> str:
    return f"{action.get('scheme', 'HTTP').lower()}://{_HOST}:{port}/{action.get('path', '').removeprefix('/')}"


def _build_headers(action: JsonObject, agent: str) -> list[tuple[str, str]]:
    headers = [(header["name"], header.get("value", "")) for header in action.get("httpHeaders") or ()]
    if all(name.lower() != "user-agent" for name, _ in headers):
        headers.append(("User-Agent", f"{agent}/{KUBERNETES_RELEASE}"))
    return headers


def list_requests_to_node(pod: JsonObject, spec: JsonObject) -> list[str]:
    """Return the probes and hooks, such as "liveness probe", whose `host` is the loopback address of a real node.

    Only a pod with `hostNetwork` shares that address with its kubelet.
    """
    if pod["spec"].get("hostNetwork"):
        return []
    handlers = {f"{kind} probe": spec.get(f"{kind}Probe") or {} for kind in get_args(ProbeKind)}
    handlers |= {f"{kind} hook": get_hook(spec, kind) for kind in get_args(HookKind)}
    return [
        subject
        for subject, handler in handlers.items()
        if (host := get_network_action(handler).get("host")) and is_loopback(host)
    ]
