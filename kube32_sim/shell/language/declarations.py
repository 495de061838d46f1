"""Assignments, and the built-in commands that declare variables."""

import shlex
from collections.abc import Sequence

from kube32_sim.shell.errors import quote, unsupported
from kube32_sim.shell.language.expansion import expand_number, expand_text, expand_words
from kube32_sim.shell.language.fields import expand_braces
from kube32_sim.shell.language.state import Shell, measure_words
from kube32_sim.shell.language.syntax import Assignment
from kube32_sim.shell.redaction import redact
from kube32_sim.shell.system.limits import BYTES_PER_STEP, check_size
from kube32_sim.shell.text import is_name


async def assign(shell: Shell, assignment: Assignment) -> str:
    """Make an assignment, and return how `set -x` shows it."""
    return await _store(shell, assignment, await _expand(shell, assignment))


async def declare(shell: Shell, command: str, words: list[str], assignments: Sequence[Assignment]) -> list[str]:
    """Run `export`, `readonly`, `local` or `declare`, and return how `set -x` shows the assignments."""
    flags = "".join(word[1:] for word in words if word.startswith("-"))
    if flags:
        shell.dialects.require(f"{command} {redact('-' + flags)}", "bash")
    if flags.strip("" if command in ("export", "readonly") else "arxg") or not (words or assignments):
        raise unsupported(f"{command} {redact('-' + flags)}" if flags else f"listing variables with {command}")
    if command == "local" and not shell.function_depth:
        raise unsupported("local outside a function")
    is_local = command not in ("export", "readonly") and shell.function_depth > 0 and "g" not in flags

    # Shells expand all values before they assign the first, so `export a=1 b=$a` gives `b` the old value of `a`.
    values: list[tuple[Assignment, str | list[str] | None]] = []
    for word in (word for word in words if not word.startswith("-")):
        name, equals, text = word.partition("=")
        values.append((Assignment(name), text if equals else None))
    size = 0
    for assignment in assignments:
        # Bash turns `export a={1,2}$b` into two ordinary words, and then also splits them into fields.
        if "bash" in shell.dialects.possible and expand_braces(assignment.value, shell.meter) is not None:
            raise unsupported(f"brace expansion in a value for {command}")
        expanded = await _expand(shell, assignment)
        size += len(expanded) if isinstance(expanded, str) else measure_words(expanded)
        check_size(size)
        values.append((assignment, expanded))
    if not values:
        raise unsupported(f"listing variables with {command}")

    traces = []
    for assignment, value in values:
        await shell.meter.step()
        name = assignment.name
        if not is_name(name):
            raise unsupported(f"{command} {quote(name)}")
        if is_local and shell.variables.make_local(name):
            _clear_local(shell, name, is_assigned=value is not None and not assignment.is_append)
        if "a" in flags:
            shell.variables.assign_array(name, shell.get_array(name).copy())
        if value is not None:
            traces.append(await _store(shell, assignment, value))
        if command == "export" or "x" in flags:
            if value is None:
                # Exporting a variable passes on its value, which an unknown image might set. Reading it records the
                # assumption that it is empty.
                shell.get_variable(name)
            shell.variables.export(name)
        if command == "readonly" or "r" in flags:
            shell.variables.make_read_only(name)
    return traces


def _clear_local(shell: Shell, name: str, *, is_assigned: bool) -> None:
    variable = shell.variables.find(name)
    if variable is None or variable.value is None or is_assigned:
        shell.variables.assign_array(name, None)
    elif shell.dialects.choose("local without a value", ash=True, dash=False, bash=True):
        if variable.is_exported:
            raise unsupported("local without a value for an exported variable")
        shell.variables.assign_array(name, None)


async def _expand(shell: Shell, assignment: Assignment) -> str | list[str]:
    if assignment.elements is None:
        return await expand_text(shell, assignment.value, is_assignment=True)
    if assignment.subscript is not None:
        raise unsupported("assigning a list to an element")
    return await expand_words(shell, assignment.elements)


async def _store(shell: Shell, assignment: Assignment, value: str | list[str]) -> str:
    name = assignment.name
    if isinstance(value, list):
        if not assignment.is_append or not shell.get_array(name):
            shell.variables.assign_array(name, {})
        for element in value:
            await shell.meter.step()
            shell.variables.assign(name, element, next(reversed(shell.get_array(name)), -1) + 1)
        return f"{name}=({shlex.join(value)})" if "x" in shell.options else ""
    index = None if assignment.subscript is None else await expand_number(shell, assignment.subscript)
    if assignment.is_append:
        value = (shell.get_variable(name, index) or "") + value
        await shell.meter.step(len(value) // (16 * BYTES_PER_STEP))
    if index is None:
        shell.set_variable(name, value)
    else:
        shell.variables.assign(name, value, index)
    return f"{name}={value and shlex.quote(value)}" if "x" in shell.options else ""
