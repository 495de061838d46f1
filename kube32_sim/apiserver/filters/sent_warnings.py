"""Log the Warning headers of responses, because the Python client and boards do not show them."""

from collections.abc import Iterable

from aiohttp import hdrs
from aiohttp.http import RawRequestMessage

from kube32_sim.apimachinery import paths
from kube32_sim.apimachinery.redaction import is_sensitive_path
from kube32_sim.apimachinery.util.warning_headers import parse_warning_headers
from kube32_sim.apimachinery.warning_log import WarningLog, get_sending_node

# The server composes these warnings without a Secret's data. Others may come from a webhook or policy that quotes it.
_PREFIXES_WITHOUT_VALUES = (
    "unknown field ",
    "duplicate field ",
    "immutable: kube32 ",
    "kube32 ",
    "stringData: kube32 ",
    "tls: failed to find any PEM data ",
)
_WITHHELD = "a warning is not logged because it may quote a secret; to see it, repeat the request with kubectl"


def log_sent_warnings(log: WarningLog, request: RawRequestMessage, header_values: Iterable[str]) -> None:
    """Log the warnings of a response, unless kubectl prints them."""
    is_kubectl = request.headers.get(hdrs.USER_AGENT, "").startswith("kubectl")
    # kubectl does not print the warnings in a WebSocket's handshake, with which `exec` and `attach` begin.
    if is_kubectl and hdrs.UPGRADE not in request.headers:
        return
    info = paths.parse(request.method, request.url.raw_path)
    node = get_sending_node(info.plural, info.name)
    for text in parse_warning_headers(header_values):
        may_quote_secret = is_sensitive_path(request.url.path) and not text.startswith(_PREFIXES_WITHOUT_VALUES)
        log.warn(_WITHHELD if may_quote_secret else text, subject=f"{request.method} {request.url.raw_path}", name=node)
