"""Turn a word into several: brace expansion, field splitting and pathname expansion."""

import itertools
from collections.abc import Iterator, Sequence
from typing import Literal, NamedTuple

from kube32_sim.shell.errors import quote, unsupported
from kube32_sim.shell.language.state import DEFAULT_SEPARATORS, Shell
from kube32_sim.shell.language.syntax import Parameter, Part, Text, Word
from kube32_sim.shell.patterns import Pattern, escape, has_wildcards
from kube32_sim.shell.system.limits import BYTES_PER_STEP, MAX_FIELDS, check_size, exceeded
from kube32_sim.shell.system.meter import Meter
from kube32_sim.shell.text import NAME_CHARACTERS, parse_integer

FIELDS_PER_STEP = 16
_TRANSLATED_BYTES_PER_STEP = 512
_MAX_BRACES = 32
_MAX_BRACED_BYTES = 4096


class Piece(NamedTuple):
    """Part of an expanded word. `literal` text is unquoted but not split, and a `boundary` separates fields."""

    text: str
    kind: Literal["quoted", "literal", "expanded", "boundary"]


def compile_pattern(pieces: Sequence[Piece], meter: Meter) -> Pattern:
    return Pattern(_build_pattern(pieces, meter), meter)


def _build_pattern(pieces: Sequence[Piece], meter: Meter) -> str:
    meter.charge(sum(len(text) for text, kind in pieces if kind == "quoted") // _TRANSLATED_BYTES_PER_STEP)
    return "".join(escape(text) if kind == "quoted" else text for text, kind in pieces)


def check_count(count: int) -> None:
    if count > MAX_FIELDS:
        raise exceeded(f"{MAX_FIELDS:,} words")


def split_fields(pieces: Sequence[Piece], separators: str, meter: Meter) -> Iterator[list[Piece]]:
    """Split the results of unquoted expansions at the characters of IFS."""
    field: list[Piece] = []
    # In `a : b` with IFS=" :", the blanks and the colon form one delimiter. This flag is set when whitespace has just
    # ended a field, so that a colon after it does not produce an empty field.
    follows_whitespace = False
    for piece in pieces:
        if piece.kind == "boundary":
            yield from [field] if field else []
            field = []
            follows_whitespace = False
        elif piece.kind != "expanded":
            field.append(piece)
        else:
            for text, separator in _tokenize(piece.text, separators, meter):
                field += [Piece(text, "expanded")] if text else []
                if not separator:
                    continue
                is_whitespace = separator in DEFAULT_SEPARATORS
                if field or not (is_whitespace or follows_whitespace):
                    yield field
                follows_whitespace = is_whitespace and (bool(field) or follows_whitespace)
                field = []
    yield from [field] if field else []


def _tokenize(text: str, separators: str, meter: Meter) -> Iterator[tuple[str, str]]:
    """Yield the runs of text between separators, each with the separator after it or ""."""
    if not separators.isascii():
        raise unsupported("a non-ASCII IFS")
    # Replace every separator with a null byte, which no value can contain, so that one `split` finds them all.
    marked = text.translate(dict.fromkeys(map(ord, set(separators)), "\0"))
    meter.charge(marked.count("\0") // FIELDS_PER_STEP + len(text) // _TRANSLATED_BYTES_PER_STEP)
    position = 0
    for run in marked.split("\0"):
        position += len(run) + 1
        yield run, text[position - 1 : position]


async def expand_pathname(shell: Shell, pieces: Sequence[Piece]) -> list[str]:
    """Return the paths that match a pattern, in sorted order."""
    process = shell.process
    pattern = _build_pattern(pieces, process.meter)
    process.meter.charge(pattern.count("/"))
    components = pattern.split("/")
    patterns = [Pattern(component, process.meter) for component in components]
    if all(compiled.literal is not None for compiled in patterns):
        return []
    paths = [""]
    for position, (component, compiled) in enumerate(zip(components, patterns, strict=True)):
        suffix = "/" if position < len(components) - 1 else ""
        matches = []
        size = 0
        for path in paths:
            for name in await _match_names(shell, path, compiled, shows_hidden=component.startswith((".", "\\."))):
                matches.append(path + name + suffix)
                size += len(matches[-1])
                check_size(size)
                await process.meter.step(1 + len(matches[-1]) // BYTES_PER_STEP)
            check_count(len(matches))
        paths = matches
    if patterns[-1].literal is not None:
        paths = [path for path in paths if await process.files.find(path, follow=False)]
    first_wildcard = next(position for position, compiled in enumerate(patterns) if compiled.literal is None)
    if paths and "" in components[first_wildcard:-1]:
        # Bash merges repeated slashes that follow a wildcard, as in `*//`, and other shells keep them.
        shell.dialects.require("a repeated slash after a wildcard", "ash", "dash")
    return sorted(paths)


async def _match_names(shell: Shell, directory: str, pattern: Pattern, *, shows_hidden: bool) -> list[str]:
    """Return the names in a directory that match one component of a path. A literal name need not exist."""
    if pattern.literal is not None:
        return [pattern.literal]
    try:
        names = await shell.process.files.list_directory(directory or ".")
    except OSError:
        return []
    if shows_hidden and (pattern.matches(".") or pattern.matches("..")) and _matches_dot_entries(shell):
        names = (".", "..", *names)
    matches = []
    for name in names:
        await shell.meter.step()
        if (shows_hidden or not name.startswith(".")) and pattern.matches(name):
            matches.append(name)
    return matches


def _matches_dot_entries(shell: Shell) -> bool:
    """Return whether a pattern such as `.*` matches the entries `.` and `..`. Only Bash 5.2 and later skip them."""
    if shell.dialects.choose('matching "." or ".." with a pattern', ash=True, dash=True, bash=False):
        return True
    has_old_bash = shell.process.kernel.container.image.has_old_bash
    if has_old_bash is None:
        shell.dialects.assumptions.add("shell", "the image has Bash 5.2 or later, in which `.*` skips `.` and `..`")
    return bool(has_old_bash)


def is_pattern(pieces: Sequence[Piece]) -> bool:
    if len(pieces) == 1:
        return pieces[0].kind != "quoted" and has_wildcards(pieces[0].text)
    return has_wildcards("".join(text for text, kind in pieces if kind != "quoted"))


def expand_braces(word: Word, meter: Meter) -> Iterator[Word] | None:
    """Return the words that Bash's brace expansion gives, or None if it changes nothing."""
    unquoted = "".join(part.text for part in word if isinstance(part, Text) and not part.is_quoted)
    if "{" not in unquoted or not ("," in unquoted or ".." in unquoted):
        return None
    if unquoted.count("{") > _MAX_BRACES or len(unquoted) + len(word) > _MAX_BRACED_BYTES:
        raise exceeded(f"{_MAX_BRACES} braces or {_MAX_BRACED_BYTES} bytes in a brace expansion")
    atoms: list[Part | str] = []
    for part in word:
        atoms.extend(part.text if isinstance(part, Text) and not part.is_quoted else [part])
    return None if _find_braces(atoms) is None else map(_join_atoms, _expand_atoms(atoms, meter))


_Atoms = Sequence[Part | str]


def _expand_atoms(atoms: _Atoms, meter: Meter) -> Iterator[_Atoms]:
    meter.charge(len(atoms) * (1 + atoms.count("{") // 4) // FIELDS_PER_STEP)
    found = _find_braces(atoms)
    if found is None:
        yield atoms
        return
    start, end, alternatives = found
    for alternative in alternatives:
        yield from _expand_atoms([*atoms[:start], *alternative, *atoms[end + 1 :]], meter)


def _find_braces(atoms: _Atoms) -> tuple[int, int, Iterator[_Atoms]] | None:
    """Return the positions of the first braces that expand, and their alternatives."""
    for start in (position for position, atom in enumerate(atoms) if atom == "{"):
        cuts = [start]
        depth = 0
        for end in range(start, len(atoms)):
            depth += (atoms[end] == "{") - (atoms[end] == "}")
            if depth == 1 and atoms[end] == ",":
                cuts.append(end)
            elif depth == 0 and len(cuts) > 1:
                return start, end, (atoms[left + 1 : right] for left, right in itertools.pairwise([*cuts, end]))
            elif depth == 0:
                if sequence := _parse_sequence(atoms[start + 1 : end]):
                    return start, end, map(list, sequence)
                if "," in atoms[start:]:
                    raise unsupported("a brace expansion with other braces")
                break
    return None


def _parse_sequence(atoms: _Atoms) -> Iterator[str] | None:
    first, *others = "".join(atom if isinstance(atom, str) else "$" for atom in atoms).split("..")
    if len(others) not in (1, 2) or "$" in first + others[0]:
        return None
    last = others[0]
    step = parse_integer(others[1]) if len(others) == 2 else 1
    is_letters = len(first) == len(last) == 1 and (first + last).isalpha() and (first + last).isascii()
    start, end = (ord(first), ord(last)) if is_letters else (parse_integer(first), parse_integer(last))
    if start is None or end is None or step is None or (is_letters and first.isupper() != last.isupper()):
        raise unsupported(f"the sequence {quote('..'.join([first, *others]))}")
    direction = 1 if start <= end else -1
    numbers = range(start, end + direction, direction * (abs(step) or 1))
    is_padded = any(len(digits) > 1 and digits[0] == "0" for digits in (first.lstrip("-"), last.lstrip("-")))
    width = max(len(first), len(last)) if is_padded else 0
    return map(chr, numbers) if is_letters else (str(number).zfill(width) for number in numbers)


def _join_atoms(atoms: _Atoms) -> Word:
    parts: list[Part] = []
    for is_character, group in itertools.groupby(atoms, lambda atom: isinstance(atom, str)):
        if not is_character:
            parts.extend(atom for atom in group if not isinstance(atom, str))
            continue
        text = "".join(map(str, group))
        previous = parts[-1] if parts else None
        if isinstance(previous, Parameter) and previous.is_bare and text[0] in NAME_CHARACTERS:
            raise unsupported("a brace expansion that extends a variable's name")
        parts.append(Text(text, is_quoted=False))
    return tuple(parts)
