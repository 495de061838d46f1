"""Read the imports and exports of a WebAssembly binary. Function bodies are skipped, and nothing is executed.

The format is defined in section 5 of the WebAssembly core specification.
"""

from typing import NamedTuple

HEADER = b"\0asm\1\0\0\0"
MAX_ENTRIES = 2000  # sections, imports or exports; this bounds the work for a hostile module
_IMPORT_SECTION = 2
_EXPORT_SECTION = 7
_LAST_SECTION = 13
_FUNCTION = 0


class WasmError(ValueError):
    """A module is malformed, or imports something other than a function."""


class ModuleInterface(NamedTuple):
    """The functions that a module imports, as `module.name`, and those that it exports."""

    imports: tuple[str, ...]
    exports: tuple[str, ...]


class _Reader:
    def __init__(self, data: memoryview) -> None:
        self.remaining = data

    def read_bytes(self, count: int) -> memoryview:
        if count > len(self.remaining):
            raise WasmError("the module is truncated")
        data = self.remaining[:count]
        self.remaining = self.remaining[count:]
        return data

    def read_byte(self) -> int:
        return self.read_bytes(1)[0]

    def read_integer(self) -> int:
        """Read an unsigned 32-bit integer in LEB128 encoding."""
        value = 0
        for shift in range(0, 35, 7):
            byte = self.read_byte()
            value |= (byte & 0x7F) << shift
            if byte < 0x80:
                return value
        raise WasmError("an integer is longer than 32 bits")

    def read_count(self) -> int:
        count = self.read_integer()
        if count > MAX_ENTRIES:
            raise WasmError(f"the module has more than {MAX_ENTRIES} imports or exports")
        return count

    def read_name(self) -> str:
        """Read a name, shortened so that it can appear in a message."""
        return bytes(self.read_bytes(self.read_integer())[:80]).decode(errors="replace")


def read_interface(module: bytes) -> ModuleInterface:
    """Return a module's imported and exported functions. Raise WasmError if its structure is invalid."""
    if not module.startswith(HEADER):
        raise WasmError("not a WebAssembly module: the header is missing or has an unknown version")
    sections = _read_sections(_Reader(memoryview(module)[len(HEADER) :]))
    return ModuleInterface(
        imports=_read_imports(sections[_IMPORT_SECTION]) if _IMPORT_SECTION in sections else (),
        exports=_read_exports(sections[_EXPORT_SECTION]) if _EXPORT_SECTION in sections else (),
    )


def _read_sections(reader: _Reader) -> dict[int, _Reader]:
    sections: dict[int, _Reader] = {}
    for _ in range(MAX_ENTRIES):
        if not reader.remaining:
            return sections
        section_id = reader.read_byte()
        is_repeated = section_id != 0 and section_id in sections  # Only custom sections may repeat.
        if section_id > _LAST_SECTION or is_repeated:
            raise WasmError(f"section {section_id} is unknown or repeated")
        sections[section_id] = _Reader(reader.read_bytes(reader.read_integer()))
    raise WasmError(f"the module has more than {MAX_ENTRIES} sections")


def _read_imports(section: _Reader) -> tuple[str, ...]:
    names = []
    for _ in range(section.read_count()):
        name = f"{section.read_name()}.{section.read_name()}"
        if section.read_byte() != _FUNCTION:
            raise WasmError(f"import {name!r} is not a function, and boards provide only functions")
        section.read_integer()  # the type index
        names.append(name)
    return tuple(names)


def _read_exports(section: _Reader) -> tuple[str, ...]:
    names = []
    for _ in range(section.read_count()):
        name = section.read_name()
        if section.read_byte() == _FUNCTION:
            names.append(name)
        section.read_integer()  # the index
    return tuple(names)
