"""Network clients: BusyBox's `nc -z`, `nslookup` and `wget`, and `curl`. They reach only the cluster's Services."""

import re
from http import HTTPStatus
from typing import NamedTuple
from urllib.parse import urlsplit

from kube32_sim.shell.errors import NotSimulated, quote, unsupported
from kube32_sim.shell.redaction import redact
from kube32_sim.shell.system.network import Destination, Network, Response
from kube32_sim.shell.system.processes import Process
from kube32_sim.shell.system.streams import FileStream, PipeWriter, Stream
from kube32_sim.shell.text import is_digits
from kube32_sim.shell.utilities.options import (
    Options,
    choose,
    parse_count,
    parse_duration,
    parse_options,
    reject,
    report_error,
    require,
)

_DEFAULT_PORTS = {"http": 80, "https": 443}
_PROXY_VARIABLES = ("http_proxy", "https_proxy", "HTTPS_PROXY", "all_proxy", "ALL_PROXY")
_REQUEST_STEPS = 5
_MAX_PORT = 65535
_WHITESPACE = re.compile(r"[\x00- ]")

# Many of these options have no effect, because a reply takes no time and depends only on the port and the path.
_WGET_LETTERS = "qSO:T:t:U:n:"
_WGET_NAMES = {
    "quiet": "q", "server-response": "S", "output-document": "O:", "spider": "spider", "timeout": "T:", "tries": "t:",
    "user-agent": "U:", "header": "header:", "post-data": "post-data:", "no-verbose": "no-verbose",
    "no-check-certificate": "no-check-certificate",
}  # fmt: skip
_CURL_LETTERS = "4fGgIikLSsvA:D:d:H:m:o:u:w:X:"
_CURL_NAMES = {
    "fail": "f", "head": "I", "include": "i", "insecure": "k", "location": "L", "show-error": "S", "silent": "s",
    "verbose": "v", "user-agent": "A:", "data": "d:", "data-binary": "d:", "header": "H:", "max-time": "m:",
    "output": "o:", "user": "u:", "write-out": "w:", "request": "X:", "connect-timeout": "connect-timeout:",
    "retry": "retry:", "retry-delay": "retry-delay:", "retry-max-time": "retry-max-time:",
    "retry-connrefused": "retry-connrefused", "retry-all-errors": "retry-all-errors",
}  # fmt: skip
# curl reads these values with strtod and strtol, which allow leading whitespace and a plus sign.
_CURL_NUMBERS = {
    **dict.fromkeys(("m", "connect-timeout"), re.compile(r"(?ai)\s*\+?((\d+\.?\d*|\.\d+)(e[-+]?\d+)?|0x[\da-f]+)")),
    **dict.fromkeys(("retry", "retry-delay", "retry-max-time"), re.compile(r"(?a)\s*\+?\d+")),
}

_GNU_WGET_NETWORK_FAILURE = 4
_GNU_WGET_SERVER_ERROR = 8
_CURL_BAD_OPTION = 2
_CURL_BAD_URL = 3
_CURL_UNRESOLVED = 6
_CURL_REFUSED = 7
_CURL_HTTP_ERROR = 22
_CURL_WRITE_ERROR = 23
_CURL_TRANSIENT_STATUSES = (408, 429, 500, 502, 503, 504)
_CURL_MAX_BACKOFF_SECONDS = 600


class _Url(NamedTuple):
    """A URL. `authority` is the host and any port as they were written, and `port` is None if it is invalid."""

    scheme: str
    authority: str
    host: str
    port: int | None
    path: str


def _begin_request(process: Process) -> Network:
    network = process.kernel.container.network
    if network is None:
        raise unsupported(f'the program "{process.name}"')
    process.meter.charge(_REQUEST_STEPS)
    process.count_request()
    return network


async def _fail_on_arguments(process: Process, message: str | None, status: int = 1) -> int:
    """End a client that rejects its arguments, and return its exit code."""
    _begin_request(process)
    if process.kernel.assumptions.suspect:  # A variable of the image may have the right value.
        raise process.kernel.assumptions.create_error()
    process.kernel.failed_request = f"a request that {process.name} never sends, because an argument is invalid"
    if message is not None:
        await process.report(message)
    return status


def _is_read(stream: Stream | None) -> bool:
    """Return whether the script may read a client's output, and so wait forever for a line that we word differently."""
    return isinstance(stream, PipeWriter | FileStream)


def _assume_headers(process: Process, response: Response, stream: Stream | None) -> None:
    """Note that a reply's head goes to a stream. Its status is known, but a real server would send more headers."""
    if not _is_read(stream):
        return
    kernel = process.kernel
    clause = "a reply has no header but Content-Length"
    kernel.assumptions.add("headers", clause)
    # After an error status, a script that fails or keeps waiting has a reason that does not depend on the headers.
    if response.status < HTTPStatus.BAD_REQUEST:
        kernel.assumptions.add_suspect(clause)
        kernel.header_reads += 1


def _find(process: Process, host: str, port: int | None = None, path: str | None = None) -> Destination:
    """Return where a request leads. Raise NotSimulated unless that is in the cluster."""
    destination = _begin_request(process).find(host, port, path)
    if destination is None:
        raise NotSimulated(f'the program "{process.name}" is simulated only for Services, and not for {quote(host)}')
    if destination.is_misaddressed and process.kernel.assumptions.suspect:
        # A variable of the image may have the right name or port. A loop would wait for the wrong one forever.
        raise process.kernel.assumptions.create_error()
    process.kernel.request_turns = max(process.kernel.request_turns, destination.turns)
    is_public = destination.problem is None or _is_public(host, port)
    process.kernel.failed_request = destination.problem if is_public else "a Service that a Secret may name"
    return destination


def _is_public(host: str, port: int | None = None) -> bool:
    """Return whether a message may name a Service and its port, which a Secret may have supplied."""
    words = host.split(".") + ([] if port in (None, *_DEFAULT_PORTS.values()) else [str(port)])
    return all(redact(word) == word for word in words)


def _parse_url(process: Process, arguments: list[str], operands: list[str]) -> _Url:
    if len(operands) != 1:
        raise reject(process, arguments)
    if any(process.environment.get(name, "") != "" for name in _PROXY_VARIABLES):
        raise unsupported(f"{process.name} with a proxy")
    try:
        url = urlsplit(operands[0] if "://" in operands[0] else f"http://{operands[0]}")
        default_port = _DEFAULT_PORTS[url.scheme]
    except KeyError, ValueError:
        raise reject(process, arguments) from None
    authority = url.netloc.rpartition("@")[2]
    port_text = authority.rpartition("]")[2].partition(":")[2] or str(default_port)
    port = int(port_text) if is_digits(port_text) and int(port_text) <= _MAX_PORT else None
    return _Url(
        url.scheme, authority, url.hostname or "", port, (url.path or "/") + (f"?{url.query}" if url.query else "")
    )


def _request(process: Process, url: _Url) -> Destination:
    """Return a destination that has either a problem or a response."""
    destination = _find(process, url.host, url.port, url.path if url.scheme == "http" else None)
    if destination.problem is None and destination.response is None:
        reason = "it uses TLS" if url.scheme == "https" else "no behavior's `http` gives the reply"
        raise NotSimulated(f'the program "{process.name}" is not simulated for {quote(url.host)}, because {reason}')
    return destination


async def _save(process: Process, path: str, body: bytes, *, head_of: Response | None = None) -> None:
    """Write a body to a file, or to standard output for `-`. With `head_of`, that reply's head comes first."""
    stream = process.get_stream(1).retain() if path == "-" else await process.open(path, "write")
    with stream:
        if head_of is not None:
            _assume_headers(process, head_of, stream)
            await process.write(head_of.head.decode("latin-1"), stream)
        await process.write(body.decode("latin-1"), stream)


async def _log_head(process: Process, response: Response, prefix: str) -> None:
    _assume_headers(process, response, process.streams.get(2))
    await process.write("".join(f"{prefix}{line}\n" for line in response.head.decode().splitlines()), 2)


async def nc(process: Process, arguments: list[str]) -> int:
    options, operands = parse_options(process, arguments, "zvw:")
    if "z" not in options or len(operands) != 2:
        raise reject(process, arguments)
    if not is_digits(options.get("w", "0")):
        require(process, "a timeout that is not a whole number", "busybox")  # Ncat accepts units.
        return await _fail_on_arguments(process, f"invalid number '{options['w']}'")
    host, port = operands[0], parse_count(process, operands[1])
    if port > _MAX_PORT:
        raise reject(process, arguments)
    destination = _find(process, host, port)
    if destination.assumption is not None:
        clause = (
            destination.assumption if _is_public(host, port) else "a pod listens on a port that it does not declare"
        )
        process.kernel.assumptions.add("port", clause)
    if not destination.addresses:
        await process.report(f"bad address '{host}'")
    elif destination.problem is None and "v" in options:
        if _is_read(process.streams.get(2)):  # Other versions say "succeeded".
            require(process, "reading the output of -v", "busybox")
        await process.write(f"{host} ({destination.addresses[0]}:{port}) open\n", 2)
    return 0 if destination.problem is None else 1


async def nslookup(process: Process, arguments: list[str]) -> int:
    operands = [word for word in arguments if word.lower() != "-type=a"]
    if len(operands) != 1 or operands[0].startswith("-"):
        raise reject(process, arguments)
    (host,) = operands
    destination = _find(process, host)
    if host in destination.addresses:
        raise unsupported("a reverse lookup with nslookup")
    network = process.kernel.container.network
    assert network is not None
    version = process.kernel.container.image.nslookup
    if version == "1.28":
        return await _print_old_lookup(process, host, destination, network.nameserver)
    # Since 1.29, BusyBox tries a name as it is. Since 1.30, it tries one without a dot in every search domain instead.
    if version is None:
        queries = [destination.name]
    elif version == "1.29" or "." in host:
        queries = [host.removesuffix(".")]
    else:
        queries = [f"{host}.{domain}" for domain in network.searches or ()]
    answer = "".join(f"Name:\t{destination.name}\nAddress: {address}\n" for address in destination.addresses)
    failures = [query for query in queries if not answer or query.lower() != destination.name]
    results = (f"** server can't find {query}: NXDOMAIN\n" if query in failures else answer for query in queries)
    server = network.nameserver
    await process.write(f"Server:\t\t{server}\nAddress:\t{server}:53\n\n{'\n'.join(results)}\n")
    if version in ("1.29", "1.30"):  # These fail only if the server does not answer.
        return 0
    if answer and failures:
        process.kernel.failed_request = (
            f"a lookup that cannot succeed, because since BusyBox 1.31, nslookup fails for any name but the full one: "
            f"use {destination.name if _is_public(host) else 'that'}"
        )
    return 1 if failures else 0


async def _print_old_lookup(process: Process, host: str, destination: Destination, server: str) -> int:
    """Finish the `nslookup` of BusyBox 1.28 or earlier, which asks the C library's resolver."""
    if _is_read(process.streams.get(1)):  # The lines about the server depend on that library and on the cluster's DNS.
        raise unsupported("reading the output of nslookup from before BusyBox 1.29")
    await process.write(f"Server:    {server}\nAddress 1: {server} kube-dns.kube-system.svc.cluster.local\n\n")
    if not destination.addresses:
        await process.report(f"can't resolve '{host}'")
        return 1
    await process.write(f"Name:      {host}\n")
    for number, (address, name) in enumerate(zip(destination.addresses, destination.reverse_names, strict=True), 1):
        await process.write(f"Address {number}: {address} {name}\n")
    return 0


async def wget(process: Process, arguments: list[str]) -> int:
    options, operands = parse_options(process, arguments, _WGET_LETTERS, long_names=_WGET_NAMES)
    url = _parse_url(process, arguments, operands)
    if not is_digits(timeout := options.get("T", "0")):
        if choose(process, "a timeout that is not a whole number", busybox=True, gnu=False):
            return await _fail_on_arguments(process, f"invalid number '{timeout}'")
        parse_duration(timeout)
    has_empty_port = url.authority.endswith(":") and choose(process, "an empty port", busybox=True, gnu=False)
    if url.port is None or has_empty_port:
        return await _fail_on_arguments(process, f"bad port '{url.authority.rpartition(':')[2]}'")
    if _WHITESPACE.search(operands[0]):  # BusyBox sends it as it is, and servers differ in what they make of that.
        raise reject(process, arguments)
    destination = _request(process, url)
    addresses, response = destination.addresses, destination.response
    if not addresses:
        return await _fail_wget(process, f"bad address '{url.authority}'", _GNU_WGET_NETWORK_FAILURE)
    if "q" not in options:
        if response is not None and _is_read(process.streams.get(2)):
            require(process, "reading the messages without -q", "busybox")
        await process.write(f"Connecting to {url.authority} ({addresses[0]}:{url.port})\n", 2)
    if response is None:
        message = f"can't connect to remote host ({addresses[0]}): Connection refused"
        return await _fail_wget(process, message, _GNU_WGET_NETWORK_FAILURE)
    if "S" in options:
        await _log_head(process, response, "  ")
    if response.status >= 400:
        status_line = response.head.decode().splitlines()[0]
        return await _fail_wget(process, f"server returned error: {status_line}", _GNU_WGET_SERVER_ERROR)
    if response.status >= 300:
        raise unsupported("a redirection without a location")
    if "spider" not in options:
        return await _save_download(process, options, url, response.body)
    await _log_progress(process, options, "remote file exists")
    return 0


async def _log_progress(process: Process, options: Options, *lines: str) -> None:
    if "q" not in options and process.toolset == "busybox":
        await process.write("".join(f"{line}\n" for line in lines), 2)


async def _fail_wget(process: Process, message: str, gnu_status: int) -> int:
    if process.toolset is None:
        process.kernel.assumptions.add("wget", "the image's wget is that of BusyBox")
    await process.report(message)
    return gnu_status if process.toolset == "gnu" else 1


async def _save_download(process: Process, options: Options, url: _Url, body: bytes) -> int:
    path = options.get("O") or url.path.rpartition("/")[2] or "index.html"
    try:
        if "O" not in options and await process.files.find(path, skip_unknown=True):
            require(process, "downloading a file that exists", "busybox")
            await process.report(f"can't open '{path}': File exists")
            return 1
        await _log_progress(process, options, "writing to stdout" if path == "-" else f"saving to '{path}'")
        await _save(process, path, body)
    except OSError as error:
        require(process, "the exit code for a file that cannot be written", "busybox")
        await report_error(process, path, error, "open")
        return 1
    size = len(body) if len(body) < 100_000 else f"{len(body) >> 10}k"
    bar = f"{path.rpartition('/')[2]:20.20} 100% |{'*' * 32}| {size:>5}  0:00:00 ETA"
    await _log_progress(
        process, options, *[bar] * bool(body), "written to stdout" if path == "-" else f"'{path}' saved"
    )
    return 0


async def curl(process: Process, arguments: list[str]) -> int:
    options, operands = parse_options(process, arguments, _CURL_LETTERS, long_names=_CURL_NAMES)
    url = _parse_url(process, arguments, operands)
    if "%" in options.get("w", "").replace("%{http_code}", "") or options.get("d", "").startswith("@"):
        raise reject(process, arguments)
    for name, value in options.sequence:
        if name in _CURL_NUMBERS and not _CURL_NUMBERS[name].fullmatch(value):
            message = f"option --{'max-time' if name == 'm' else name}: expected a proper numerical parameter"
            return await _fail_on_arguments(process, message, _CURL_BAD_OPTION)
    if url.port is None or not url.host or _WHITESPACE.search(operands[0]):
        message = f"({_CURL_BAD_URL}) URL using bad/illegal format or missing URL"
        return await _fail_on_arguments(process, message if _shows_errors(options) else None, _CURL_BAD_URL)
    if "g" not in options and re.search(r"[][{}]", url.path):  # Such a URL is a pattern for several requests.
        raise reject(process, arguments)
    retries, delay, max_time = (
        parse_count(process, options.get(name, "0").lstrip().removeprefix("+"))
        for name in ("retry", "retry-delay", "retry-max-time")
    )
    start = process.meter.now
    backoff = 1
    while True:
        destination = _request(process, url)
        status = await _transfer(process, options, url, destination)
        http_status = destination.response.status if destination.response else 0
        is_transient = (
            status == _CURL_UNRESOLVED
            or http_status in _CURL_TRANSIENT_STATUSES
            or (status == _CURL_REFUSED and "retry-connrefused" in options)
            or (status != 0 and "retry-all-errors" in options)
        )
        is_late = max_time and process.meter.now - start >= max_time
        if not retries or not is_transient or is_late:
            break
        await process.sleep(delay or backoff)
        retries -= 1
        backoff = min(2 * backoff, _CURL_MAX_BACKOFF_SECONDS)
    await process.write(options.get("w", "").replace("%{http_code}", f"{http_status:03}").replace("\\n", "\n"))
    return status


def _shows_errors(options: Options) -> bool:
    return "s" not in options or "S" in options


async def _transfer(process: Process, options: Options, url: _Url, destination: Destination) -> int:
    """Write the outcome of one of curl's attempts, and return its exit code."""

    async def fail(status: int, message: str) -> int:
        if _shows_errors(options):
            await process.report(f"({status}) {message}")
        return status

    response = destination.response
    if not destination.addresses:
        return await fail(_CURL_UNRESOLVED, f"Could not resolve host: {url.host}")
    if response is None:
        if "v" in options:
            await process.write(
                f"* connect to {destination.addresses[0]} port {url.port} failed: Connection refused\n", 2
            )
        message = f"Failed to connect to {url.host} port {url.port} after 0 ms: Couldn't connect to server"
        return await fail(_CURL_REFUSED, message)
    if "v" in options:
        if _is_read(process.streams.get(2)):  # Its lines about the connection differ between versions.
            raise unsupported("reading the output of curl -v")
        await _log_head(process, response, "< ")
    is_failure = "f" in options and response.status >= 400
    shows_head = options.has_any("iI")
    body = b"" if is_failure or "I" in options else response.body
    try:
        if "D" in options:
            await _save(process, options["D"], b"", head_of=response)
        if shows_head or not is_failure:
            await _save(process, options.get("o", "-"), body, head_of=response if shows_head else None)
    except OSError:
        return await fail(_CURL_WRITE_ERROR, "Failure writing output to destination")
    return await fail(_CURL_HTTP_ERROR, f"The requested URL returned error: {response.status}") if is_failure else 0
