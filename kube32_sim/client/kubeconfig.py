"""Read and write kubeconfig files, and determine which server a command connects to.

As in client-go, the files in `$KUBECONFIG` are merged, the first definition wins, and relative paths are resolved
against the file that contains them. Exec plugins are supported (see `exec_credentials`); auth-provider is not.
"""

import base64
import logging
import os
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any, BinaryIO
from urllib.parse import quote, unquote

from kube32_sim.apimachinery.inputs.documents import parse_documents, parse_object
from kube32_sim.apimachinery.inputs.text import InputError, decode_stream, read_bytes, read_text
from kube32_sim.apimachinery.output.commands import Commands
from kube32_sim.apimachinery.serializer import yamltext
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.atomic_files import ContentCheck, ForeignFileError, check_replaceable, open_atomically
from kube32_sim.apimachinery.util.hosts import is_loopback, parse_host
from kube32_sim.apimachinery.util.special_files import describe_special_file
from kube32_sim.client.exec_credentials import ExecPlugin
from kube32_sim.options import KUBECONFIG, CommandError, OptionError

CONTEXT_NAME = "kube32-sim"
KUBECTL_CONFIG = Path("~/.kube/config")
_SECTIONS = ("clusters", "users", "contexts", "extensions")
_FIELDS = frozenset(("apiVersion", "kind", "current-context", "preferences", *_SECTIONS))

log = logging.getLogger(__name__)


class KubeconfigError(CommandError):
    """A kubeconfig is missing, invalid or unsupported, or cannot be written safely."""


@dataclass(frozen=True, slots=True)
class Access:
    """The URL, TLS settings and credentials for connecting to a server.

    Certificates and keys are PEM-encoded. Secrets are omitted from the repr.

    Attributes:
        ca: The CA bundle that verifies the server, or None to use the system's CAs.
        namespace: The default namespace of the kubeconfig context, or "".
        impersonation: The `Impersonate-*` headers to send, some of which may repeat.
        origin: The kubeconfigs and context that the settings were read from, if any.
        has_withheld_credentials: There were credentials, but they would have been sent unencrypted.
    """

    server: str
    token: str = field(default="", repr=False)
    ca: bytes | None = None
    insecure: bool = False
    server_name: str = ""
    client_certificate: bytes | None = None
    client_key: bytes | None = field(default=None, repr=False)
    username: str = ""
    password: str = field(default="", repr=False)
    namespace: str = ""
    exec_plugin: ExecPlugin | None = None
    origin: Commands | None = field(default=None, compare=False)
    impersonation: tuple[tuple[str, str], ...] = ()
    has_withheld_credentials: bool = False

    @property
    def is_confidential(self) -> bool:
        """Whether the network cannot read the requests, because they use TLS or stay on this machine."""
        scheme, _, rest = self.server.partition("://")
        return scheme == "https" or is_loopback(parse_host(rest.partition("/")[0]))

    def withhold_credentials(self) -> Access:
        """Return these settings without credentials. Impersonation stays, because it may limit the user's rights."""
        address = _build_access_from_url(self.server)
        has_credentials = bool(self.token or self.username or self.exec_plugin or address.username)
        return Access(
            address.server,
            namespace=self.namespace,
            origin=self.origin,
            impersonation=self.impersonation,
            has_withheld_credentials=self.has_withheld_credentials or has_credentials,
        )

    @property
    def commands(self) -> Commands:
        """Builds commands that connect to the same server in the same way."""
        return self.origin or Commands(server=self.server)


def build_kubeconfig(access: Access, name: str = CONTEXT_NAME) -> JsonObject:
    """Build a kubeconfig with a single cluster, user and context."""
    cluster: JsonObject = {"server": access.server}
    if access.ca is not None:
        cluster["certificate-authority-data"] = base64.b64encode(access.ca).decode()
    elif access.server.startswith("http://"):  # the Node.js client requires this for plain HTTP
        cluster["insecure-skip-tls-verify"] = True
    if access.insecure:
        cluster["insecure-skip-tls-verify"] = True
    if access.server_name:
        cluster["tls-server-name"] = access.server_name
    user: JsonObject = {"token": access.token} if access.token else {}
    if access.client_certificate is not None and access.client_key is not None:
        user["client-certificate-data"] = base64.b64encode(access.client_certificate).decode()
        user["client-key-data"] = base64.b64encode(access.client_key).decode()
    if access.username:
        user |= {"username": access.username, "password": access.password}
    if access.exec_plugin is not None:
        user["exec"] = access.exec_plugin.config
    return {
        "apiVersion": "v1",
        "kind": "Config",
        "clusters": [{"name": name, "cluster": cluster}],
        # Old versions of the official client reject an empty user. A placeholder token would replace a test's own.
        "users": [{"name": name, "user": user or {"extensions": []}}],
        "contexts": [{"name": name, "context": {"cluster": name, "user": name}}],
        "current-context": name,
        "preferences": {},
    }


def _expand_home(path: Path) -> Path:
    try:
        return path.expanduser()
    except RuntimeError:  # A container may run under a user ID that has neither a name nor $HOME.
        raise KubeconfigError(f"cannot find the home directory for {path}; set HOME, or use --kubeconfig") from None


def to_absolute_path(path: Path) -> Path:
    """Return an absolute path. If it contains `..`, resolve its parent, but never the last component."""
    path = _expand_home(path).absolute()
    return path.parent.resolve() / path.name if ".." in path.parts else path


def write_kubeconfig(path: Path, access: Access) -> Path:
    """Write a simulator's kubeconfig with mode 0600 and return its absolute path.

    The contexts that the user has added or renamed are kept, and so are the chosen context and namespace.

    Raises:
        KubeconfigError: The existing file is neither empty nor a simulator's kubeconfig, or cannot be written.
    """
    path = to_absolute_path(path)
    check_kubeconfig_path(path)
    old = load_kubeconfig(path) if path.exists() else {}
    document = build_kubeconfig(access)
    for name, context in _index_entries(old, "contexts", "context", path).items():
        if name != CONTEXT_NAME:
            document["contexts"].append({"name": name, "context": context})
        elif context.get("namespace"):
            document["contexts"][0]["context"]["namespace"] = context["namespace"]
        # A current context without a cluster would lead kubectl to localhost:8080.
        if name == old.get("current-context") and context.get("cluster"):
            document["current-context"] = name
    save_kubeconfig(path, document, check_content=_check_own_kubeconfig)
    return path


def read_own_server(path: Path) -> Access | None:
    """Return the server that a simulator's kubeconfig names, if any.

    The result has no credentials, because any program may have that port by now.
    """
    path = to_absolute_path(path)
    document = load_kubeconfig(path) if path.exists() else {}
    cluster = _index_entries(document, "clusters", "cluster", path).get(CONTEXT_NAME, {})
    if not cluster.get("server"):
        return None
    try:
        ca = _read_data_or_file(cluster, "certificate-authority", path.parent)
    except KubeconfigError:  # No client can use this file any more.
        return None
    name = str(cluster.get("tls-server-name") or "")
    return Access(str(cluster["server"]), ca=ca, insecure=ca is None, server_name=name)


def warn_about_missing_namespaces(path: Path, namespaces: Collection[str]) -> None:
    """Log each context of a simulator's kubeconfig that selects none of the cluster's `namespaces`."""
    commands = Commands(kubeconfigs=(str(path),), context=CONTEXT_NAME)
    for name, context in _index_entries(load_kubeconfig(path), "contexts", "context", path).items():
        if (namespace := str(context.get("namespace") or "")) and namespace not in namespaces:
            log.warning(
                'context %s in %s selects the namespace "%s", which this cluster does not have; run `%s`, or `%s`',
                name,
                path,
                namespace,
                commands.kubectl("create", "namespace", namespace),
                commands.kubectl("config", "set-context", name, "--namespace=default"),
            )


def check_kubeconfig_path(path: Path) -> None:
    """Raise KubeconfigError if `write_kubeconfig` would refuse to replace a file."""
    path = to_absolute_path(path)
    _refuse_path_list(path)
    if kind := describe_special_file(path):
        raise KubeconfigError(f"the kubeconfig {path} is {kind}; specify a regular file with --kubeconfig")
    with _convert_write_errors(path):
        check_replaceable(path, _check_own_kubeconfig)


def _refuse_path_list(path: Path) -> None:
    # Clients would split such a path in $KUBECONFIG, and use the cluster in its first part.
    if os.pathsep in str(path):
        raise KubeconfigError(
            f'cannot write the kubeconfig {path}: "{os.pathsep}" makes it a list of files; '
            "give --kubeconfig one file, whose path lacks that character"
        )


def _parse_whole_kubeconfig(stream: BinaryIO) -> JsonObject | None:
    """Parse a file, or return None if it holds anything but one kubeconfig. `cat` may have joined several."""
    try:
        document = parse_object(decode_stream(stream))
    except InputError:
        return None
    has_lists = all(isinstance(document.get(section) or [], list) for section in _SECTIONS)
    return document if has_lists and document.keys() <= _FIELDS and document.get("kind", "Config") == "Config" else None


def _check_any_kubeconfig(stream: BinaryIO) -> str | None:
    return "is not a kubeconfig" if _parse_whole_kubeconfig(stream) is None else None


def _check_own_kubeconfig(stream: BinaryIO) -> str | None:
    """Accept only a kubeconfig that a simulator has written, and to which the user has added only contexts for it."""
    document = _parse_whole_kubeconfig(stream) or {}
    for section in _SECTIONS:
        entries = [each for each in document.get(section) or () if section != "contexts" or not _is_own_context(each)]
        names = [str(entry.get("name")) if isinstance(entry, dict) else "?" for entry in entries]
        if others := [name for name in names if name != CONTEXT_NAME]:
            return f"contains other {section} ({', '.join(others)})"
    return None if document.get("clusters") else "is not a simulator's kubeconfig"


def _is_own_context(entry: object) -> bool:
    """Return whether an entry is a context that names no cluster or user other than the simulator's."""
    match entry:
        case {"name": str(), "context": dict(context)}:
            return all(context.get(key) in (CONTEXT_NAME, "", None) for key in ("cluster", "user"))
    return False


def save_kubeconfig(path: Path, document: JsonObject, *, check_content: ContentCheck = _check_any_kubeconfig) -> None:
    """Replace a kubeconfig atomically, with mode 0600. Raise KubeconfigError if it is another file or is unwritable."""
    _refuse_path_list(path)
    text = yamltext.dumps(document)
    with _convert_write_errors(path):
        path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        with open_atomically(path, check_content) as file:
            file.write(text.encode())


@contextmanager
def _convert_write_errors(path: Path) -> Iterator[None]:
    try:
        yield
    except ForeignFileError as error:
        raise KubeconfigError(f"{error}; choose another file with --kubeconfig") from None
    except OSError as error:
        raise KubeconfigError(
            f"cannot write the kubeconfig {path}: {error.strerror}; choose another with --kubeconfig"
        ) from None


def find_access(
    server: str = "", kubeconfig: str = "", environ: Mapping[str, str] = os.environ, *, context: str = ""
) -> Access:
    """Return the connection settings for the server that a command should use.

    The settings come from the first of these that is set: `server`, `kubeconfig` or `$KUBECONFIG`. If none is set, they
    come from `~/.kube/kube32-sim`.

    Args:
        server: The server's URL. If you also pass `context`, this replaces only that context's address.
        context: The kubeconfig context to use. If no kubeconfig is set, `~/.kube/config` is searched for it too.

    Raises:
        KubeconfigError: The selected kubeconfig is missing or invalid.
    """
    if server and not context:
        return _build_access_from_url(server if "://" in server else f"http://{server}")
    listed = [kubeconfig] if kubeconfig else list(filter(None, environ.get("KUBECONFIG", "").split(os.pathsep)))
    defaults = [KUBECONFIG, KUBECTL_CONFIG] if context else [KUBECONFIG]
    paths = [_expand_home(path) for path in (map(Path, listed) if listed else defaults)]
    present = [path for path in paths if path.exists()]
    if not present and not listed:
        raise KubeconfigError(
            f"no kubeconfig found at {' or '.join(map(str, paths))}; "
            "start a simulator, or select a cluster with --server or --kubeconfig"
        )
    return read_access(present or paths[:1], context, server)


def find_servers(
    servers: Sequence[str], kubeconfigs: Sequence[str], environ: Mapping[str, str] = os.environ, *, context: str = ""
) -> list[Access]:
    """Return the connection settings of each API server replica, without duplicate URLs.

    `servers` takes precedence over `kubeconfigs`. If both are empty, `find_access` selects a single server.

    Raises:
        OptionError: A comma-separated server list has an empty entry.
    """
    urls = [url.strip() for value in servers if value for url in value.split(",")]
    if not all(urls):
        raise OptionError(f"--server: {','.join(servers)!r} contains an empty address")
    replicas = [find_access(url, "", environ, context=context) for url in urls]
    replicas = replicas or [find_access("", path, environ, context=context) for path in kubeconfigs or [""]]
    by_url: dict[str, Access] = {}
    for access in replicas:
        by_url.setdefault(access.server.rstrip("/"), access)
    return list(by_url.values())


def _build_access_from_url(url: str) -> Access:
    """Build connection settings from a server URL.

    A username and password in the URL are moved to their own fields, because the URL appears in messages.
    """
    scheme, separator, rest = url.partition("://")
    if not separator:
        return Access(url)
    authority, slash, path = rest.partition("/")
    user, _, host = authority.rpartition("@")
    name, _, password = user.partition(":")
    return Access(f"{scheme.lower()}://{host}{slash}{path}", username=unquote(name), password=unquote(password))


def read_access(paths: list[Path], context_name: str = "", server: str = "") -> Access:
    """Return the connection settings of a kubeconfig context.

    If the context's user has a credential plugin and no static credentials, the plugin is run first.

    Args:
        paths: Kubeconfig files to merge, in order of precedence.
        context_name: Overrides `current-context`.
        server: Overrides the address of the context's cluster.

    Raises:
        KubeconfigError: A file is invalid or the context does not exist.
        ExecPluginError: The plugin did not return a credential.
    """
    documents = [(path, load_kubeconfig(path)) for path in paths]
    source = os.pathsep.join(str(path) for path in paths)
    current = context_name or next(
        (name for _, document in documents if (name := document.get("current-context"))), None
    )
    if not isinstance(current, str):
        raise KubeconfigError(f"the kubeconfig {source} has no current-context; select one with --context")
    _, context = _find_entry(documents, "contexts", "context", current, source)
    base_dir, cluster = _find_entry(documents, "clusters", "cluster", context.get("cluster"), source)
    user_dir, user = _find_user(documents, context.get("user"), source)
    _validate_entries(cluster, user, source)
    insecure = cluster.get("insecure-skip-tls-verify") or False
    if not isinstance(insecure, bool):
        raise KubeconfigError(f"the kubeconfig {source}: insecure-skip-tls-verify must be true or false")
    origin = Commands(kubeconfigs=tuple(str(path.absolute()) for path in paths), context=current)
    address = _build_access_from_url(cluster["server"])
    access = Access(
        origin=origin,
        server=address.server,
        token=_read_token(user, user_dir, source),
        ca=_read_data_or_file(cluster, "certificate-authority", base_dir),
        insecure=insecure,
        server_name=_get_string(cluster, "tls-server-name", source),
        client_certificate=_read_data_or_file(user, "client-certificate", user_dir),
        client_key=_read_data_or_file(user, "client-key", user_dir),
        username=address.username or _get_username(user, source),
        password=address.password or _get_string(user, "password", source),
        namespace=_get_string(context, "namespace", source),
        impersonation=_read_impersonation(user, source),
    )
    # As in kubectl, static credentials take precedence over the plugin.
    needs_plugin = user.get("exec") is not None and not (access.token or access.username or access.client_certificate)
    anonymous = replace(access, has_withheld_credentials=needs_plugin).withhold_credentials()
    if "://" not in access.server:  # kubectl then uses plain HTTP, and sends no credentials.
        access = replace(anonymous, server=f"http://{access.server}")
        needs_plugin = False
    if server:
        scheme = access.server.partition("://")[0]
        override = _build_access_from_url(server if "://" in server else f"{scheme}://{server}")
        if scheme == "https" and not override.server.startswith("https:"):
            # These credentials were meant for TLS, so not even a server on this machine gets them.
            anonymous = replace(anonymous, server=override.server, origin=None)
            return replace(anonymous, username=override.username, password=override.password)
        access = replace(access, server=override.server, origin=replace(origin, server=override.server))
    if not needs_plugin:
        return access
    plugin = ExecPlugin(_read_exec_config(user["exec"], user_dir, source), _build_cluster_info(access, cluster, source))
    if not access.is_confidential:  # Do not make the user log in for a token that would not be sent.
        return replace(access, has_withheld_credentials=True)
    plugin.run()  # Fail early, and let an interactive login finish before request timeouts apply.
    return replace(access, exec_plugin=plugin)


def _validate_entries(cluster: JsonObject, user: JsonObject, source: str) -> None:
    """Raise `KubeconfigError` if the cluster has no server, or if either entry uses an unsupported field."""
    for key, used_for in UNSUPPORTED_FIELDS.items():
        if user.get(key) or cluster.get(key):
            raise KubeconfigError(f'the kubeconfig {source} uses the unsupported field "{key}" {used_for}')
    if not _get_string(cluster, "server", source):
        raise KubeconfigError(f"the kubeconfig {source} has no server for its cluster")


def _build_cluster_info(access: Access, cluster: JsonObject, source: str) -> JsonObject:
    """Build the description of the cluster that a credential plugin can request with `provideClusterInfo`."""
    cluster_info: JsonObject = build_kubeconfig(access)["clusters"][0]["cluster"]
    extensions = _index_entries(cluster, "extensions", "extension", Path(source))
    if extension := extensions.get("client.authentication.k8s.io/exec"):
        cluster_info["config"] = extension
    return cluster_info


def _read_exec_config(config: object, directory: Path, source: str) -> JsonObject:
    """Validate a user's `exec` section and return a copy of it.

    A command that is a relative path, such as `./login`, is resolved against `directory`. A bare name is unchanged.
    """
    prefix = f"the kubeconfig {source}: exec"
    if not isinstance(config, dict):
        raise KubeconfigError(f"{prefix} must be a mapping")
    for name in ("command", "apiVersion"):
        if not config.get(name) or not isinstance(config[name], str):
            raise KubeconfigError(f"{prefix}.{name} must be a non-empty string")
    if config.get("interactiveMode") not in (None, "", "Never", "IfAvailable", "Always"):
        raise KubeconfigError(f"{prefix}.interactiveMode must be one of Never, IfAvailable, Always")
    args = config.get("args") or []
    env = config.get("env") or []
    if not isinstance(args, list) or not all(isinstance(arg, str) for arg in args):
        raise KubeconfigError(f"{prefix}.args must be a list of strings")
    if not isinstance(env, list) or not all(
        isinstance(entry, dict) and isinstance(entry.get("name"), str) and isinstance(entry.get("value"), str | None)
        for entry in env
    ):
        raise KubeconfigError(f"{prefix}.env must be a list of entries whose name and value are strings")
    command = config["command"]
    if env:
        config = {**config, "env": [{"name": entry["name"], "value": entry.get("value") or ""} for entry in env]}
    return {**config, "command": str(directory.absolute() / command) if os.path.dirname(command) else command}


UNSUPPORTED_FIELDS = {
    "auth-provider": "for credentials",
    "proxy-url": "to reach the server",
}


def _get_string(entry: JsonObject, field: str, source: str) -> str:
    value = entry.get(field)
    if value is not None and not isinstance(value, str):
        raise KubeconfigError(f"the kubeconfig {source}: {field} must be a string")
    return value or ""


def _read_impersonation(user: JsonObject, source: str) -> tuple[tuple[str, str], ...]:
    """Return the headers for `as`, `as-uid`, `as-groups` and `as-user-extra`."""
    extra = user.get("as-user-extra") or {}
    if not isinstance(extra, dict):
        raise KubeconfigError(f"the kubeconfig {source}: as-user-extra must be a mapping")
    name, uid = _get_string(user, "as", source), _get_string(user, "as-uid", source)
    headers = [("Impersonate-Uid", uid)] if uid else []
    headers += [("Impersonate-Group", group) for group in _get_strings(user, "as-groups", source)]
    for key in extra:
        headers += [(f"Impersonate-Extra-{quote(key, safe='')}", value) for value in _get_strings(extra, key, source)]
    if headers and not name:
        raise KubeconfigError(f'the kubeconfig {source}: as-uid, as-groups and as-user-extra need a user in "as"')
    return (("Impersonate-User", name), *headers) if name else ()


def _get_strings(entry: JsonObject, field: str, source: str) -> list[str]:
    values = entry.get(field) or []
    if not isinstance(values, list) or not all(isinstance(value, str) for value in values):
        raise KubeconfigError(f"the kubeconfig {source}: {field} must be a list of strings")
    return values


def _read_token(user: JsonObject, base_dir: Path, source: str) -> str:
    """Return a user's token. As in client-go, `token` counts only if `tokenFile` is unset, unreadable or empty."""
    token = _get_string(user, "token", source)
    if not (name := _get_string(user, "tokenFile", source)):
        return token
    path = base_dir / os.path.expanduser(name)
    try:
        content = read_text(path).strip()
    except InputError as error:
        if token:
            return token
        raise KubeconfigError(f"cannot read tokenFile {path}: {error}") from None
    if not content.isascii():
        raise KubeconfigError(f"the kubeconfig {source}: the token in tokenFile must be ASCII text")
    return content or token


def _get_username(user: JsonObject, source: str) -> str:
    name = _get_string(user, "username", source)
    if ":" in name:
        raise KubeconfigError(f"the kubeconfig {source}: username must not contain a colon")
    return name


def load_kubeconfig(path: Path) -> JsonObject:
    """Parse a kubeconfig. Raise KubeconfigError if it is unreadable or not a YAML mapping."""
    try:
        documents = parse_documents(read_text(path))
    except InputError as error:
        raise KubeconfigError(f"cannot read the kubeconfig {path}: {error}") from None
    first = next(documents, None)
    if first is None:
        return {}
    if first.error_message:  # The message may quote a credential.
        raise KubeconfigError(f"the kubeconfig {path} is not valid YAML at line {first.line}")
    if not isinstance(first.value, dict):
        raise KubeconfigError(f"{path} is not a kubeconfig")
    if second := next(documents, None):
        log.warning("%s, line %d: like kubectl, kube32-sim reads only a kubeconfig's first document", path, second.line)
    return first.value


def _index_entries(document: JsonObject, section: str, key: str, path: Path) -> dict[str, JsonObject]:
    """Index the entries of a section such as `clusters` by name."""
    by_name: dict[str, JsonObject] = {}
    entries = document.get(section) or []
    if not isinstance(entries, list):
        raise KubeconfigError(f"{path} is not a kubeconfig: {section} must be a list")
    for entry in entries:
        if isinstance(entry, dict) and isinstance(entry.get("name"), str):
            value = entry.get(key)
            by_name.setdefault(entry["name"], value if isinstance(value, dict) else {})
    return by_name


def _find_entry(
    documents: list[tuple[Path, JsonObject]], section: str, key: str, name: Any, source: str
) -> tuple[Path, JsonObject]:
    if not isinstance(name, str):
        raise KubeconfigError(f"the kubeconfig {source}: {name!r} is not a valid {key} name")
    for path, document in documents:
        entry = _index_entries(document, section, key, path).get(name)
        if entry is not None:
            return path.parent, entry
    raise KubeconfigError(f"the kubeconfig {source} has no {key} {name!r}")


def _find_user(documents: list[tuple[Path, JsonObject]], name: Any, source: str) -> tuple[Path, JsonObject]:
    """Like `_find_entry`, but as in kubectl, a user who is not defined has no credentials."""
    if any(str(name) in _index_entries(document, "users", "user", path) for path, document in documents):
        return _find_entry(documents, "users", "user", name, source)
    if name:
        log.warning("the kubeconfig %s has no user %r, so no credentials are sent", source, name)
    return Path(), {}


def _read_data_or_file(entry: JsonObject, field: str, base_dir: Path) -> bytes | None:
    """Return the base64-decoded value of `<field>-data`, or else the content of the file at `<field>`.

    Return None if the kubeconfig entry sets neither key.
    """
    inline = entry.get(f"{field}-data")
    if inline:
        try:
            return base64.b64decode("".join(str(inline).split()), validate=True)  # `base64` wraps its output.
        except ValueError:
            raise KubeconfigError(f"{field}-data in the kubeconfig is not valid base64") from None
    if not entry.get(field):
        return None
    path = base_dir / os.path.expanduser(str(entry[field]))
    try:
        return read_bytes(path)
    except InputError as error:
        raise KubeconfigError(f"cannot read {field} {path}: {error}") from None
