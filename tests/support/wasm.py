"""Build WebAssembly modules that have only imports and exports."""

HEADER = b"\0asm\1\0\0\0"


def build_module(imports=(), exports=("k32_alloc", "k32_handle")):
    def sized(data):
        return bytes([len(data)]) + data

    def section(number, entries):
        return bytes([number]) + sized(bytes([len(entries)]) + b"".join(entries))

    imported = [b"".join(sized(part.encode()) for part in name.split(".")) + b"\0\0" for name in imports]
    return HEADER + section(2, imported) + section(7, [sized(name.encode()) + b"\0\0" for name in exports])
