"""Refuse an expression whose types could grow exponentially, before the type checker builds them.

A map is the only type with two parameters, and only a variable lets an expression use a type twice. So each
`.map(v, {v: v})` in a chain doubles the type, and the checker can neither be limited nor interrupted.
"""

from kube32_sim.apis.cel.messages import CompileError
from kube32_sim.apis.cel.tree import Call, Comprehension, Constant, Expr, Ident, StructExpr, walk

MAX_DOUBLINGS = 10


def needs_growth_check(source: str) -> bool:
    """Return whether an expression builds enough maps to exceed `MAX_DOUBLINGS`."""
    return source.count("{") + source.count("transformMap") > MAX_DOUBLINGS


def check_type_growth(root: Expr) -> None:
    """Raise `CompileError` if a parsed expression could double a type more than `MAX_DOUBLINGS` times."""
    checked: set[int] = set()
    for outermost in walk(root):
        if not isinstance(outermost, Comprehension) or outermost.id in checked:
            continue
        parts = list(walk(outermost))  # This includes the earlier macros of a chain.
        loops = [part for part in parts if isinstance(part, Comprehension)]
        checked.update(loop.id for loop in loops)
        variables = {name for loop in loops for name in (loop.iter_var, loop.iter_var2, loop.accu_var)}
        if sum(_may_double_type(part, variables) for part in parts) > MAX_DOUBLINGS:
            raise CompileError(
                f"ERROR: <input>:-1:0: expression exceeds the simulator's limit of {MAX_DOUBLINGS} maps that are keyed "
                "by a macro's variable, in one chain or nest of macros"
            )


def _may_double_type(expr: Expr, variables: set[str]) -> bool:
    """Return whether an expression builds a map whose key and value may both have the type of a variable."""
    match expr:
        case StructExpr(entries=entries):
            pairs = [(entry.key, entry.value) for entry in entries if not isinstance(entry.key, str)]
        case Call(function="cel.@mapInsert", args=[_, key, value]):  # the step of `transformMap`
            pairs = [(key, value)]
        case _:
            return False
    keys = (key for key, value in pairs if not isinstance(value, Constant))
    return any(isinstance(part, Ident) and part.name in variables for key in keys for part in walk(key))
