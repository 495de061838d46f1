"""Rewrite checked expressions so that optional values cross the Python boundary as lists.

The CEL library cannot exchange optionals with Python. An optional variable or function result enters as a list of at
most one element and is unwrapped with `x[?0]`. An optional result leaves as `[?x]`.
"""

from __future__ import annotations

from collections.abc import Callable, Collection
from dataclasses import fields
from typing import Any, NamedTuple

from kube32_sim.apis.cel.functions import OVERLOADS
from kube32_sim.apis.cel.tree import Call, Comprehension, Constant, Entry, Expr, Ident, ListExpr, Tree, decode, walk
from kube32_sim.apis.cel.tree_encoder import encode

_OPTIONAL_FUNCTIONS = frozenset(func.name for func in OVERLOADS if func.return_type.startswith("optional_type"))


class OptionalValue(NamedTuple):
    """A CEL optional. `value` is meaningful only if `present` is true."""

    present: bool
    value: Any = None


def rewrite_for_runtime(serialized: bytes, source: str, variables: Collection[str], *, optional_result: bool) -> bytes:
    """Rewrite a serialized syntax tree for evaluation. `variables` names the variables of optional type."""
    if not (optional_result or any(mark in source for mark in ("?", "optional", *_OPTIONAL_FUNCTIONS, *variables))):
        return serialized
    tree = decode(serialized)
    rewriter = _Rewriter(tree, variables)
    root = rewriter.rewrite(tree.root)
    tree.root = rewriter.optional_to_list(root) if optional_result else root
    return encode(tree)


class _Rewriter:
    def __init__(self, tree: Tree, variables: Collection[str]) -> None:
        self._last_id = max((expr.id for expr in walk(tree.root)), default=0)
        self._variables = frozenset(variables)

    def _new_id(self) -> int:
        self._last_id += 1
        return self._last_id

    def rewrite(self, expr: Expr) -> Expr:
        bound = self._variables
        if isinstance(expr, Comprehension):
            inner = {expr.iter_var, expr.iter_var2, expr.accu_var}
            expr.iter_range, expr.accu_init = self.rewrite(expr.iter_range), self.rewrite(expr.accu_init)
            self._variables = bound - inner
            for name in ("loop_condition", "loop_step", "result"):
                setattr(expr, name, self.rewrite(getattr(expr, name)))
            self._variables = bound
            return expr
        _replace_children(expr, self.rewrite)
        if isinstance(expr, Ident) and expr.name in bound:
            return self._list_to_optional(expr)
        if isinstance(expr, Call) and expr.function in _OPTIONAL_FUNCTIONS:
            return self._list_to_optional(expr)
        return expr

    def _list_to_optional(self, expr: Expr) -> Expr:
        return Call(self._new_id(), "_[?_]", [expr, Constant(self._new_id(), "int", 0)])

    def optional_to_list(self, expr: Expr) -> Expr:
        return ListExpr(self._new_id(), [expr], [0])


def _replace_children(expr: Expr | Entry, replace: Callable[[Expr], Expr]) -> None:
    for field in fields(expr):
        value = getattr(expr, field.name)
        if isinstance(value, list):
            setattr(expr, field.name, [_replace_value(item, replace) for item in value])
        else:
            setattr(expr, field.name, _replace_value(value, replace))


def _replace_value(value: Any, replace: Callable[[Expr], Expr]) -> Any:
    if isinstance(value, Entry):
        _replace_children(value, replace)
        return value
    return replace(value) if isinstance(value, Expr) else value
