"""Assemble the smallest WebAssembly modules that kube32's kubelet can run."""

_TRAP, _PUSH_ZERO, _CALL_IMPORT, _DROP, _END = b"\x00", b"\x41\x00", b"\x10\x00", b"\x1a", b"\x0b"
_FUNCTION, _I32 = b"\x60", b"\x7f"


def _with_length(data: bytes) -> bytes:
    return bytes([len(data)]) + data


def build_module(
    *, calls: str = "k32_random", arguments: int = 0, traps: bool = False, export: str = "_start"
) -> bytes:
    """Return a module whose only export calls a host function with zeros as arguments, and then returns or traps."""
    start_type = _FUNCTION + _with_length(b"") + _with_length(b"")
    import_type = _FUNCTION + _with_length(_I32 * arguments) + _with_length(_I32)
    instructions = _PUSH_ZERO * arguments + _CALL_IMPORT + _DROP + (_TRAP if traps else b"") + _END
    sections = {  # Each starts with the number of its entries.
        1: b"\x02" + start_type + import_type,
        2: b"\x01" + _with_length(b"env") + _with_length(calls.encode()) + b"\x00\x01",  # Function 0 has type 1.
        3: b"\x01\x00",  # Function 1 has type 0,
        7: b"\x01" + _with_length(export.encode()) + b"\x00\x01",  # is exported,
        10: b"\x01" + _with_length(b"\x00" + instructions),  # and has no local variables.
    }
    return b"\0asm\1\0\0\0" + b"".join(bytes([number]) + _with_length(data) for number, data in sections.items())
