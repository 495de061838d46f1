"""Adapter for `cel-expr-python`, Google's C++ implementation of CEL.

The library uses about 20 MB of memory, so it is imported lazily, and only here. It parses expressions and
type-checks them against the Kubernetes declarations. `interpreter` evaluates them.
"""

from collections.abc import Mapping
from functools import lru_cache
from typing import Protocol

import orjson

from kube32_sim.apis.cel.descriptors import new_pool
from kube32_sim.apis.cel.functions import OVERLOADS
from kube32_sim.apis.cel.functions.comparisons import REPLACED_FUNCTIONS
from kube32_sim.apis.cel.functions.declarations import Overload
from kube32_sim.apis.cel.messages import LibraryMissingError
from kube32_sim.apis.cel.types import CelType

_EXTENSIONS = [
    {"name": "optional", "version": 2},
    {"name": "sets"},
    {"name": "two-var-comprehensions"},
    {"name": "lists", "version": 2},
]


class Expression(Protocol):
    """A compiled expression of the CEL library."""

    def return_type(self) -> object: ...

    def serialize(self) -> bytes: ...


class LibraryEnvironment(Protocol):
    """An environment of the CEL library."""

    def compile(self, expression: str, disable_check: bool = False) -> Expression: ...


def build_checker_environment(variables: Mapping[str, CelType], *, bindings: bool = False) -> LibraryEnvironment:
    """Create an environment that type-checks expressions with the given variables. `bindings` adds `cel.bind`.

    Raises:
        LibraryMissingError: The library is not installed, as on the platforms for which it has no build.
    """
    try:
        # The CEL runtime is slow to load, and most clusters never need it.
        from cel_expr_python import cel
    except ModuleNotFoundError:
        raise LibraryMissingError from None

    optional = tuple((name, str(kind)) for name, kind in variables.items() if kind.name == "optional_type")
    rest = {name: cel.Type(str(kind)) for name, kind in variables.items() if kind.name != "optional_type"}
    pool = new_pool(variables.values())
    # Kubernetes parses with ANTLR. The library's default Pratt parser reports different syntax errors.
    options = cel.Options(enable_pratt_parser=False)
    environment: LibraryEnvironment = cel.NewEnv(
        descriptor_pool=pool, config=_get_checker_config(optional, bindings), variables=rest, options=options
    )
    return environment


@lru_cache(maxsize=8)
def _get_checker_config(variables: tuple[tuple[str, str], ...], bindings: bool) -> object:
    # The CEL runtime is slow to load, and most clusters never need it.
    from cel_expr_python import cel

    functions: dict[str, list[dict[str, str]]] = {}
    for overload in OVERLOADS:
        declared = {"id": overload.id, "signature": _format_signature(overload), "return": overload.return_type}
        functions.setdefault(overload.name, []).append(declared)
    config = {
        "stdlib": {"exclude_functions": [{"name": name} for name in REPLACED_FUNCTIONS]},
        "extensions": [*_EXTENSIONS, {"name": "bindings"}] if bindings else _EXTENSIONS,
        "variables": [{"name": name, "type": kind} for name, kind in variables],
        "functions": [{"name": name, "overloads": declared} for name, declared in functions.items()],
    }
    return cel.NewEnvConfigFromYaml(orjson.dumps(config).decode())  # JSON is valid YAML, and faster to produce.


def _format_signature(overload: Overload) -> str:
    """Format an overload in the library's signature syntax, escaping special characters in its name."""
    name = "".join(f"\\{letter}" if letter in ".<>@" else letter for letter in overload.name)
    if overload.method:
        return f"{overload.arg_types[0]}.{name}({', '.join(overload.arg_types[1:])})"
    return f"{name}({', '.join(overload.arg_types)})"
