"""Load manifests from files, directories, standard input, text or dictionaries, as kubectl does.

Only apiVersion, kind and name are checked here.
"""

import os
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from textwrap import dedent
from typing import Any

from kube32_sim.apimachinery.inputs.documents import parse_documents
from kube32_sim.apimachinery.inputs.text import STDIN, InputError, read_text
from kube32_sim.apimachinery.output.commands import join_words
from kube32_sim.apimachinery.resources import ResourceType
from kube32_sim.apimachinery.serializer.decode.diagnose import get_json_type_name
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.usage_errors import UsageTypeError, UsageValueError
from kube32_sim.client.input_problems import InputProblem, InputProblemsError
from kube32_sim.client.models import Model, convert_models, infer_type_meta, is_model

_MAX_PROBLEMS = 1000
EXTENSIONS = (".json", ".yaml", ".yml")  # only used to filter the files in a directory

_KUSTOMIZATION = "Kustomization"


class ManifestError(InputProblemsError):
    """Manifests cannot be read."""


@dataclass(frozen=True, slots=True)
class Manifest:
    """An object that has an apiVersion, a kind, and a name or generateName.

    Attributes:
        source: Its location, such as `app.yaml, document 2, items[0]`.
        namespace: Its own namespace or the default one. Irrelevant for cluster-scoped kinds.
        warnings: Warnings from parsing its document.
    """

    obj: JsonObject
    source: str
    namespace: str
    warnings: tuple[str, ...] = ()

    @property
    def api_version(self) -> str:
        return str(self.obj["apiVersion"])

    @property
    def group(self) -> str:
        return self.api_version.rpartition("/")[0]

    @property
    def version(self) -> str:
        return self.api_version.rpartition("/")[2]

    @property
    def kind(self) -> str:
        return str(self.obj["kind"])

    @property
    def name(self) -> str:
        metadata = self.obj["metadata"]
        return str(metadata.get("name") or metadata["generateName"])

    @property
    def display_name(self) -> str:
        """The object's label in messages, such as `app.yaml, document 2 (Deployment web)`."""
        return f"{self.source} ({self.kind} {self.name})"


def read_manifests(paths: Sequence[str], default_namespace: str = "default") -> list[Manifest]:
    """Read manifests in order, flattening lists and skipping empty documents.

    Args:
        paths: Files, directories (not searched recursively), or `-` for standard input.

    Raises:
        ManifestError: Some input is unreadable or invalid, or the paths together hold no object. The message has one
            line per problem.
    """
    manifests = _read_paths(paths, default_namespace)
    if paths and not manifests:
        raise ManifestError(f"no objects found in {', '.join(map(_get_display_name, paths))}")
    return manifests


def _get_display_name(path: str) -> str:
    return "standard input" if path == STDIN else path


def _read_paths(paths: Sequence[str], default_namespace: str = "default") -> list[Manifest]:
    reader = _ManifestReader(default_namespace)
    for path in paths:
        reader.add_path(path)
    if reader.problems:
        raise ManifestError(*reader.problems)
    return reader.manifests


def parse_manifests(
    values: Iterable[tuple[Any, str]], texts: Iterable[tuple[str, str]] = (), namespace: str = "default"
) -> list[Manifest]:
    """Build manifests from parsed (value, source) pairs and then (text, source) pairs, as `read_manifests` would."""
    reader = _ManifestReader(namespace)
    for value, source in values:
        reader.add_value(value, source)
    for text, source in texts:
        reader.add_documents(source, text)
    if reader.problems:
        raise ManifestError(*reader.problems)
    return reader.manifests


def _expand_path(path: str) -> list[str]:
    """Return the sorted manifest files of a directory, or the path itself if it is not a directory."""
    if path.startswith(("http://", "https://")):
        download = join_words(["curl", "-sSL", path])
        raise ManifestError(f"{path}: URLs are not supported; pipe the output of `{download}` to -f -")
    if path == STDIN or not os.path.isdir(path):
        return [path]
    try:
        with os.scandir(path) as entries:
            names = sorted(entry.name for entry in entries if entry.name.endswith(EXTENSIONS) and entry.is_file())
    except OSError as error:
        raise ManifestError(f"{path}: {error.strerror}") from None
    if not names:
        raise ManifestError(f"{path}: no manifests in this directory; expected files ending in {', '.join(EXTENSIONS)}")
    return [os.path.join(path, name) for name in names]


@dataclass(slots=True)
class _ManifestReader:
    """Collector of manifests and errors across several inputs."""

    namespace: str
    stdin_read: bool = False
    manifests: list[Manifest] = field(default_factory=list)
    problems: list[InputProblem] = field(default_factory=list)

    def add_path(self, path: str) -> None:
        try:
            files = _expand_path(path)
        except ManifestError as error:
            self.problems += error.problems
            return
        for file in files:
            display_name = _get_display_name(file)
            try:
                text = self._read_file(file)
            except InputError as error:
                self.problems.append(InputProblem(display_name, str(error)))
            else:
                self.add_documents(display_name, text)

    def _read_file(self, file: str) -> str:
        if file == STDIN:
            if self.stdin_read:
                raise InputError("can be read only once")
            self.stdin_read = True
        return read_text(file)

    def add_documents(self, display_name: str, text: str) -> None:
        for number, document in enumerate(parse_documents(text), 1):
            source = f"{display_name}, document {number}"
            if len(self.problems) > _MAX_PROBLEMS:  # This is another kind of file, such as a log in JSON.
                self.problems.append(InputProblem(source, "not read, because there are too many errors"))
                return
            if document.error_message:
                self.problems.append(InputProblem(source, document.error_message))
            else:
                self.add_value(document.value, source, document.warnings)

    def add_value(self, value: Any, source: str, warnings: tuple[str, ...] = ()) -> None:
        """Add an object or the items of a list. A list's warnings are attached to its first item."""
        if problems := list(_validate_object(value, source)):
            self.problems += problems
        elif not is_list(value):
            namespace = value["metadata"].get("namespace") or self.namespace
            self.manifests.append(Manifest(value, source, namespace, warnings))
        else:
            for number, item in enumerate(value.get("items") or ()):
                self.add_value(
                    _inherit_type_meta(item, value), f"{source}, items[{number}]", () if number else warnings
                )


def is_list(value: JsonObject) -> bool:
    """Return whether a value with a kind is a List or a typed list such as PodList.

    The kind of a custom resource can also end in `List`, but only an object has a name.
    """
    if value.get("apiVersion") != "v1" and isinstance(value.get("metadata"), dict) and value["metadata"].get("name"):
        return False
    return bool(value["kind"] == "List" or (value["kind"].endswith("List") and "items" in value))


def _inherit_type_meta(item: Any, parent: JsonObject) -> Any:
    """Return a list item, adding apiVersion and kind if it has neither and `parent` is a typed list like PodList."""
    if not isinstance(item, dict) or "kind" in item or "apiVersion" in item or parent["kind"] == "List":
        return item
    return {"apiVersion": parent["apiVersion"], "kind": parent["kind"].removesuffix("List"), **item}


def _validate_object(value: Any, source: str) -> Iterator[InputProblem]:
    """Yield the reasons why a value is not a valid manifest."""
    if isinstance(value, list) and value and all(_is_operation(item) for item in value):
        yield InputProblem(
            source,
            "this is a list of Kestrel operations, not a manifest; pass it to the option --operations of preview",
        )
        return
    if not isinstance(value, dict):
        yield InputProblem(source, f"must be an object, not {_describe_type(value)}")
        return
    unset = [name for name in ("apiVersion", "kind") if value.get(name) in (None, "")]
    yield from (_report_unset(source, name) for name in unset)
    mistyped = [name for name in ("apiVersion", "kind") if name not in unset and not isinstance(value[name], str)]
    yield from (_report_mistyped(source, name, "a string", value[name]) for name in mistyped)
    if unset or mistyped:
        return
    if value["apiVersion"].count("/") > 1:
        yield InputProblem(source, f"unexpected GroupVersion string: {value['apiVersion']}", "apiVersion")
    if value["kind"] == _KUSTOMIZATION and value["apiVersion"].startswith("kustomize.config.k8s.io/"):
        yield InputProblem(
            source, "a Kustomization is not a manifest; pipe the output of `kubectl kustomize DIRECTORY` to -f -"
        )
    elif is_list(value):
        if not isinstance(value.get("items"), list | None):
            yield _report_mistyped(source, "items", "an array", value["items"])
    else:
        yield from _validate_metadata(value.get("metadata"), source)


def _is_operation(value: Any) -> bool:
    return isinstance(value, list) and bool(value) and isinstance(value[0], str)


def _validate_metadata(metadata: Any, source: str) -> Iterator[InputProblem]:
    if metadata is None:
        metadata = {}
    if not isinstance(metadata, dict):
        yield _report_mistyped(source, "metadata", "an object", metadata)
        return
    fields = ("name", "generateName", "namespace")
    mistyped = [name for name in fields if not isinstance(metadata.get(name), str | None)]
    yield from (_report_mistyped(source, f"metadata.{name}", "a string", metadata[name]) for name in mistyped)
    if not mistyped and not metadata.get("name") and not metadata.get("generateName"):
        yield _report_unset(source, "metadata.name")


def _report_unset(source: str, path: str) -> InputProblem:
    return InputProblem(source, "not set", path, separator=" ")


def _report_mistyped(source: str, path: str, expected: str, value: Any) -> InputProblem:
    return InputProblem(source, f"must be {expected}, not {_describe_type(value)}", path, separator=" ")


def _describe_type(value: Any) -> str:
    if value is None:
        return "null"
    kind = get_json_type_name(value)
    return f"an {kind}" if kind[0] in "ao" else f"a {kind}"


Manifests = Mapping[str, Any] | Model | str | Path | Sequence[Mapping[str, Any] | Model | str | Path]
"""Objects, paths or text. A string is parsed as YAML or JSON if it has a newline or starts with a brace."""


def load_objects(source: Manifests, resource_types: Iterable[ResourceType]) -> Iterator[JsonObject]:
    """Yield API objects from dictionaries, client models, files or manifest text, expanding lists into their items.

    `resource_types` supply the apiVersion and kind of models that leave them unset.

    Raises:
        ValueError: The input is unreadable or invalid, or it has files or text but no object.
    """
    parts = list(_iter_parts(source))
    objects = [obj for part in parts for obj in _load_part(part, resource_types)]
    names = ["the text" if _is_inline(part) else str(part) for part in parts if isinstance(part, str | Path)]
    if names and not objects:
        raise UsageValueError(f"no objects found in {', '.join(names)}")
    yield from objects


def _iter_parts(source: Manifests) -> Iterator[Any]:
    """Yield the dictionaries, models, paths and texts in nested lists."""
    if is_model(source):
        yield source
    elif isinstance(source, Mapping) and source.get("kind") == "List":
        yield from _iter_parts(source.get("items") or ())
    elif isinstance(source, Iterable) and not isinstance(source, Mapping | str | bytes):
        for item in source:
            yield from _iter_parts(item)
    else:
        yield source


def _load_part(source: Any, resource_types: Iterable[ResourceType]) -> Iterator[JsonObject]:
    if is_model(source):
        yield from _flatten(infer_type_meta(source, resource_types) | convert_models(source))
    elif isinstance(source, Mapping):
        yield from _flatten(convert_models(source))
    elif isinstance(source, str | Path):
        yield from _load_text(source) if _is_inline(source) else _load_path(source)
    else:
        raise UsageTypeError(
            "a manifest must be a dictionary, a model of the official client, YAML or JSON text, or a path, "
            f"not {type(source).__name__}"
        )


def _is_inline(source: str | Path) -> bool:
    return isinstance(source, str) and (not source or "\n" in source or source.lstrip().startswith("{"))


def _flatten(obj: JsonObject) -> Iterator[JsonObject]:
    if "api_version" in obj and "apiVersion" not in obj:
        raise UsageValueError(
            "the manifest has Python's field names, such as api_version; pass the model, not its to_dict()"
        )
    for name in ("kind",) if obj.get("kind") == "List" else ("apiVersion", "kind"):
        if not isinstance(obj.get(name), str):
            raise UsageValueError(f"the manifest has no {name}: {obj!r:.200}")
    if is_list(obj):
        for item in obj.get("items") or ():
            yield from _flatten(_inherit_type_meta(dict(item), obj))
    else:
        yield obj


def _load_text(text: str | Path) -> Iterator[JsonObject]:
    # Text in source code is often indented, but YAML recognizes `---` only at the start of a line.
    # Other text is left alone, because `dedent` takes longer than fetching a parsed document from the cache.
    content = dedent(str(text)) if str(text).lstrip("\n")[:1].isspace() else str(text)
    for number, document in enumerate(parse_documents(content), 1):
        if document.error_message:
            raise UsageValueError(f"document {number}: {document.error_message}")
        if not isinstance(document.value, dict):
            raise UsageValueError(f"document {number} is not an object")
        yield from _flatten(document.value)


def _load_path(path: str | Path) -> Iterator[JsonObject]:
    if str(path) == "-":
        raise UsageValueError("standard input is not supported; pass the manifest text or a path")
    try:
        manifests = _read_paths([str(path)])
    except ManifestError as error:
        raise UsageValueError(str(error)) from None
    for manifest in manifests:
        yield manifest.obj
