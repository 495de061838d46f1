"""Types for declaring CEL functions."""

from collections.abc import Callable
from typing import Any, NamedTuple

TIMESTAMP = "google.protobuf.Timestamp"
DURATION = "google.protobuf.Duration"
QUANTITY = "kubernetes.Quantity"
URL = "kubernetes.URL"
IP = "net.IP"
CIDR = "net.CIDR"
SEMVER = "kubernetes.Semver"
FORMAT = "kubernetes.NamedFormat"


class Overload(NamedTuple):
    """One signature of a CEL function.

    Attributes:
        name: The function name, or an operator such as `_<_`.
        id: Upstream's overload ID, which cost estimation uses.
        arg_types: The argument types, starting with the receiver of a method. `~A` is a type parameter.
        implementation: Raises `ValueError` with cel-go's message on failure.
        method: Whether the function is called on its first argument.
    """

    name: str
    id: str
    arg_types: tuple[str, ...]
    return_type: str
    implementation: Callable[..., Any]
    method: bool = False


def declare_function(name: str, id: str, args: tuple[str, ...], returns: str, impl: Callable[..., Any]) -> Overload:
    return Overload(name, id, args, returns, impl)


def declare_method(name: str, id: str, args: tuple[str, ...], returns: str, impl: Callable[..., Any]) -> Overload:
    return Overload(name, id, args, returns, impl, method=True)


def declare_builtin(name: str, args: tuple[str, ...], impl: Callable[..., Any]) -> Overload:
    """Create an `Overload` that is used only at run time, for a function that needs no type checker declaration."""
    return Overload(name, "", args, "dyn", impl)


def build_conversion_error(target: str) -> ValueError:
    return ValueError(f"type conversion error from 'string' to '{target}'")
