"""Adapter for `cel-expr-python`, Google's C++ implementation of CEL.

The library uses about 20 MB of memory, so it is imported lazily, and only here. A checker environment type-checks an
expression against the Kubernetes declarations. One shared runtime environment then evaluates it on untyped Python
values, which absent fields, `has()` and int-or-string require.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from datetime import datetime, timedelta
from functools import lru_cache
from itertools import product
from typing import TYPE_CHECKING, Any, Protocol

import orjson
from google.protobuf import duration_pb2, timestamp_pb2

from kube32_sim.apis.cel.descriptors import KUBERNETES_TYPES, new_pool
from kube32_sim.apis.cel.functions import OVERLOADS, RUNTIME_OVERLOADS
from kube32_sim.apis.cel.functions.comparisons import REPLACED_FUNCTIONS
from kube32_sim.apis.cel.functions.declarations import OpaqueValue, Overload
from kube32_sim.apis.cel.functions.lists import NO_OVERLOAD
from kube32_sim.apis.cel.messages import EvaluationError, translate_evaluation_error
from kube32_sim.apis.cel.types import CelType

if TYPE_CHECKING:
    from google.protobuf.descriptor_pool import DescriptorPool
    from google.protobuf.message import Message

_Config = dict[str, Any]
_OPTIONAL: _Config = {"name": "optional", "version": 2}
_CHECKER_EXTENSIONS: list[_Config] = [_OPTIONAL, {"name": "sets"}, {"name": "two-var-comprehensions"}]
_RUNTIME_EXTENSIONS: list[_Config] = [_OPTIONAL, {"name": "sets"}, {"name": "strings", "version": 2}]
"""Extensions enabled for evaluation. Two-variable comprehensions use `lists.RUNTIME_OVERLOADS` instead."""


class Expression(Protocol):
    """A compiled expression of the CEL library."""

    def eval(self, activation: object) -> Any: ...

    def return_type(self) -> object: ...

    def serialize(self) -> bytes: ...


class LibraryEnvironment(Protocol):
    """An environment of the CEL library."""

    def compile(self, expression: str, disable_check: bool = False) -> Expression: ...

    def deserialize(self, serialized: bytes) -> Expression: ...

    def Activation(self, data: Mapping[str, Any]) -> object: ...  # noqa: N802


def checker_environment(variables: Mapping[str, CelType]) -> LibraryEnvironment:
    """Create an environment that type-checks expressions with the given variables."""
    from cel_expr_python import cel

    optional = tuple((name, str(kind)) for name, kind in variables.items() if kind.name == "optional_type")
    rest = {name: cel.Type(str(kind)) for name, kind in variables.items() if kind.name != "optional_type"}
    pool = new_pool(variables.values())
    # Kubernetes parses with ANTLR. The library's default Pratt parser reports different syntax errors.
    options = cel.Options(enable_pratt_parser=False)
    environment: LibraryEnvironment = cel.NewEnv(
        descriptor_pool=pool, config=_checker_config(optional), variables=rest, options=options
    )
    return environment


@lru_cache(maxsize=1)
def runtime_environment() -> LibraryEnvironment:
    """Return the shared environment that evaluates all checked expressions."""
    from cel_expr_python import cel

    grouped: dict[tuple[str, bool, tuple[str, ...]], list[Overload]] = {}
    for overload in RUNTIME_OVERLOADS:
        if overload.implementation is not None:
            for arg_types in product(*map(_runtime_types, overload.arg_types)):
                grouped.setdefault((overload.name, overload.method, arg_types), []).append(overload)
    declared, implementations = [], {}
    for number, ((name, method, arg_types), overloads) in enumerate(grouped.items()):
        declared.append(Overload(name, f"run_{number}", arg_types, "dyn", None, method))
        implementations[f"run_{number}"] = _build_dispatcher(overloads)
    config = cel.NewEnvConfigFromYaml(_build_config(declared, _RUNTIME_EXTENSIONS, (), ()))
    environment: LibraryEnvironment = cel.NewEnv(
        descriptor_pool=_runtime_pool(), config=config, function_impls=implementations
    )
    return environment


@lru_cache(maxsize=8)
def _checker_config(variables: tuple[tuple[str, str], ...]) -> object:
    from cel_expr_python import cel

    return cel.NewEnvConfigFromYaml(_build_config(OVERLOADS, _CHECKER_EXTENSIONS, REPLACED_FUNCTIONS, variables))


def _build_config(
    overloads: list[Overload],
    extensions: list[_Config],
    excluded: tuple[str, ...],
    variables: tuple[tuple[str, str], ...],
) -> str:
    functions: dict[str, list[dict[str, str]]] = {}
    for overload in overloads:
        declared = {"id": overload.id, "signature": _format_signature(overload), "return": overload.return_type}
        functions.setdefault(overload.name, []).append(declared)
    config = {
        "stdlib": {"exclude_functions": [{"name": name} for name in excluded]},
        "extensions": extensions,
        "variables": [{"name": name, "type": kind} for name, kind in variables],
        "functions": [{"name": name, "overloads": declared} for name, declared in functions.items()],
    }
    return _to_yaml(config)


def _to_yaml(config: Mapping[str, Any]) -> str:
    """Serialize a configuration as JSON, which is valid YAML and faster to produce."""
    return orjson.dumps(config).decode()


def _format_signature(overload: Overload) -> str:
    """Format an overload in the library's signature syntax, escaping special characters in its name."""
    name = "".join(f"\\{letter}" if letter in ".<>@" else letter for letter in overload.name)
    if overload.method:
        return f"{overload.arg_types[0]}.{name}({', '.join(overload.arg_types[1:])})"
    return f"{name}({', '.join(overload.arg_types)})"


_LIST, _MAP, _OPAQUE = "list<dyn>", "map<dyn, dyn>", KUBERNETES_TYPES[0]
_ALL_TYPES = (
    *("null", "bool", "int", "uint", "double", "string", "bytes"),
    *("google.protobuf.Timestamp", "google.protobuf.Duration", _LIST, _MAP, _OPAQUE),
)
"""All value types except optionals, which abort the process if the library passes them to Python."""


def _runtime_types(kind: str) -> tuple[str, ...]:
    """Return the runtime types that match a declared type. Type parameters and opaque type names are erased."""
    if kind.startswith("~"):
        return _ALL_TYPES
    if kind.startswith("list<"):
        return (_LIST,)
    if kind.startswith("map<"):
        return (_MAP,)
    return (_OPAQUE,) if kind in KUBERNETES_TYPES else (kind,)


def _build_dispatcher(overloads: list[Overload]) -> Callable[..., Any]:
    """Build a function that dispatches between overloads with the same runtime signature."""

    def dispatch(*args: Any) -> Any:
        values = [_from_native(value) for value in args]
        for overload in overloads:
            if overload.implementation is not None and _matches_overload(overload, values):
                return _to_native(overload.implementation(*values))
        raise ValueError(NO_OVERLOAD)

    return dispatch


def _matches_overload(overload: Overload, values: list[Any]) -> bool:
    kinds = zip(overload.arg_types, values, strict=True)
    return all(value.type == kind for kind, value in kinds if isinstance(value, OpaqueValue) and kind[0] != "~")


def _from_native(value: Any) -> Any:
    descriptor = getattr(value, "DESCRIPTOR", None)
    return value if descriptor is None else OpaqueValue(descriptor.full_name, value.value)


def _to_native(value: Any) -> Any:
    """Convert a value for the CEL library, which accepts times and durations only as protobuf messages."""
    if isinstance(value, OpaqueValue):
        return _message_class(value.type)(value=value.text)
    if isinstance(value, datetime):
        return timestamp(value)
    if isinstance(value, timedelta):
        return duration(value)
    return [_to_native(item) for item in value] if isinstance(value, list) else value


def timestamp(value: datetime) -> Message:
    message = timestamp_pb2.Timestamp()
    message.FromDatetime(value)
    return message


def duration(value: timedelta) -> Message:
    message = duration_pb2.Duration()
    message.FromTimedelta(value)
    return message


@lru_cache(maxsize=1)
def _runtime_pool() -> DescriptorPool:
    return new_pool((), with_value=True)


@lru_cache(maxsize=len(KUBERNETES_TYPES))
def _message_class(name: str) -> Callable[..., Message]:
    from google.protobuf.message_factory import GetMessageClass

    message_class: Callable[..., Message] = GetMessageClass(_runtime_pool().FindMessageTypeByName(name))
    return message_class


def new_activation(values: Mapping[str, Any]) -> object:
    """Convert variable values to an activation of the CEL library.

    Times and durations inside dicts must already have been converted with `timestamp` and `duration`.
    """
    plain = {name: value if isinstance(value, dict) else _to_native(value) for name, value in values.items()}
    return runtime_environment().Activation(plain)


def evaluate(expression: Expression, activation: object) -> Any:
    """Evaluate an expression and return its value, or raise `EvaluationError`."""
    try:
        result = expression.eval(activation)
        value = result.plain_value()
        if result.type().name() == "ERROR":
            raise EvaluationError(translate_evaluation_error(value))
    except RuntimeError as error:
        raise EvaluationError(translate_evaluation_error(str(error))) from None
    except (SystemError, TypeError, UnicodeDecodeError):
        # The result cannot be converted to Python, for example a string that is not valid UTF-8.
        raise EvaluationError(NO_OVERLOAD) from None
    return _from_native(value)


_LITERAL_CHECKS = {
    "matches": "''.matches(text)",
    "duration": "duration(text)",
    "timestamp": "timestamp(text)",
}


@lru_cache(maxsize=len(_LITERAL_CHECKS))
def _compile_literal_check(name: str) -> Expression:
    from cel_expr_python import cel

    config = cel.NewEnvConfigFromYaml(_to_yaml({"extensions": [_OPTIONAL]}))
    environment = cel.NewEnv(config=config, variables={"text": cel.Type.STRING})
    return runtime_environment().deserialize(environment.compile(_LITERAL_CHECKS[name]).serialize())


def literal_error(function: str, text: str) -> str:
    """Return the error that `duration`, `timestamp` or `matches` reports for a string, or "" if it is valid."""
    try:
        evaluate(_compile_literal_check(function), new_activation({"text": text}))
    except EvaluationError as error:
        return str(error)
    return ""
