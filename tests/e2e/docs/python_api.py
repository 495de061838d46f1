"""Generate the Python reference as Markdown from signatures and Google-style docstrings."""

import ast
import inspect
import re
import textwrap
from annotationlib import Format, get_annotations
from collections.abc import Iterator
from dataclasses import is_dataclass
from functools import cached_property
from typing import Any

import kube32_sim
from kube32_sim import kestrel, testing
from kube32_sim.options import SERVE_OPTIONS
from kube32_sim.testing import plugin
from tests.support.documents import markdown_table

INTRO = """# Python API

This page is generated from the docstrings of the public names, which are [stable](stability.md) unless they are marked
as provisional. For examples, see
[Test with pytest](../how-to/testing.md). In signatures, `JsonObject` is a `dict`, and `Objects` is a list of them.
"""
FIXTURES = ("kube32", "kube32_session", "kube32_factory", "kube32_template")
OPTION_GROUPS = ("Limits", "LeaderElectionOptions", "EtcdTlsOptions")
_SECTION = re.compile(r"(Args|Attributes|Raises|Returns|Yields):\n(.*)", re.S)


def render_python_api() -> str:
    parts = [INTRO, "## Fixtures\n", "The clusters of these pytest fixtures have the type `Kube32`, below.\n"]
    for name in FIXTURES:
        parts += [f"### `{name}`\n", *_render_docstring(inspect.unwrap(getattr(plugin, name)))]
    parts.append("## `kube32_sim.testing`\n")
    for name in sorted(testing.__all__, key=lambda name: name != "Kube32"):  # The type of the fixtures comes first.
        parts += _render_object(name, getattr(testing, name))
    parts.append("## `kube32_sim`\n")
    parts += _render_object("Cluster", kube32_sim.Cluster)
    parts += _render_options()
    for name in sorted({*kube32_sim.__all__} - {"Cluster", "ServeOptions", *OPTION_GROUPS}):
        parts += _render_object(name, getattr(kube32_sim, name))
    parts.append("## `kube32_sim.kestrel`\n")
    parts += _render_object("run", kestrel.run)
    return "\n".join(parts)


def _render_options() -> Iterator[str]:
    yield "### `ServeOptions`\n"
    yield from _render_docstring(kube32_sim.ServeOptions)
    yield "Each field is a [flag](commands.md#kube32-sim-serve) with underscores instead of dashes, except for these:\n"
    types = get_annotations(kube32_sim.ServeOptions, format=Format.STRING)
    rows = [
        [f"`{name}`", f"`{types[name]}`", f"`{option.flag}`" if option.flag.startswith("-") else option.help]
        for name, option in SERVE_OPTIONS.items()
        if option.flag != "--" + name.replace("_", "-")
    ]
    yield markdown_table(("Field", "Type", "Flag"), rows)
    for name in OPTION_GROUPS:
        yield f"### `{name}`\n"
        yield from _render_docstring(getattr(kube32_sim, name))


def _render_object(name: str, value: Any) -> Iterator[str]:
    """Render a function, or a class with its public fields, properties and methods."""
    yield f"### `{name}`\n"
    if not inspect.isclass(value):
        yield _format_code(_format_signature(value))
        yield from _render_docstring(value)
        return
    if is_dataclass(value):
        fields = [f"{field}: {ast.unparse(kind)}" for field, kind in _find_fields(value)]
        yield _format_code("\n".join(fields).replace("'", '"'))  # ruff formats this page, and uses double quotes.
    yield from _render_docstring(value)
    if value is testing.AsyncKube32:  # Its members are those of `Kube32`.
        return
    for member_name, member in list_public_members(value).items():
        if isinstance(member, property | cached_property):
            getter = member.fget if isinstance(member, property) else member.func
            yield f"#### `{name}.{member_name}`\n"
            yield _format_code(f"{member_name}: {get_annotations(getter, format=Format.STRING)['return']}")
            yield from _render_docstring(member)
        else:
            yield f"#### `{name}.{member_name}`\n"
            yield _format_code(_format_signature(member))
            yield from _render_docstring(member)


def list_public_members(cls: type) -> dict[str, Any]:
    """Return the methods and properties of a class and of its bases in this project, by name."""
    bases = [base for base in reversed(cls.__mro__) if base.__module__.startswith("kube32_sim")]
    return {
        name: member
        for base in bases
        for name, member in vars(base).items()
        if not name.startswith("_") and (inspect.isfunction(member) or isinstance(member, property | cached_property))
    }


def _find_fields(cls: type) -> Iterator[tuple[str, ast.expr]]:
    [definition] = ast.parse(inspect.getsource(cls)).body
    for statement in definition.body:
        if isinstance(statement, ast.AnnAssign) and not statement.target.id.startswith("_"):
            yield statement.target.id, statement.annotation


def _format_signature(function: Any) -> str:
    """Return a signature as the source spells it, which keeps aliases and is the same in every Python version."""
    source = textwrap.dedent(inspect.getsource(function))  # For a blocking method, this is the coroutine that it wraps.
    match = re.search(r"^(?:async )?(def .*?\) -> [^\n]*?):(?:  #[^\n]*)?$", source, re.M | re.S)
    assert match, f"{function.__qualname__} needs a return annotation"
    signature = re.sub(r"\bself(,\s*|(?=\)))", "", match[1], count=1)
    return f"async {signature}" if inspect.iscoroutinefunction(function) else signature


def _render_docstring(value: Any) -> Iterator[str]:
    for paragraph in re.split(r"\n\n(?=\S)", inspect.cleandoc(value.__doc__ or "")):
        if section := _SECTION.match(paragraph):
            yield f"{section[1]}:\n"
            yield _format_section(section[1], textwrap.dedent(section[2]))
        elif paragraph:
            text, _, example = paragraph.partition("\n\n")  # Only an indented example follows a blank line here.
            yield text.replace("::", ":") + "\n" if example else text + "\n"
            if example:
                yield _format_code(textwrap.dedent(example))


def _format_section(title: str, text: str) -> str:
    """Format the entries of a section such as `Args:` as a list."""
    if title in ("Returns", "Yields"):
        return text + "\n"
    entries = (" ".join(entry.split()).partition(": ") for entry in re.split(r"\n(?=\S)", text))
    return "".join(f"- `{name}`: {description}\n" for name, _, description in entries)


def _format_code(code: str) -> str:
    return f"```python\n{code}\n```\n"
