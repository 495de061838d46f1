"""Read the table that classifies each field by what a board does with it."""

from kube32_sim.features.strict.fields import Field, Table


def flatten(table: Table, prefix: str = "") -> dict[str, Field]:
    """Return the entries of a table by their dotted paths."""
    entries: dict[str, Field] = {}
    for name, entry in table.items():
        entries |= {prefix + name: entry} if isinstance(entry, Field) else flatten(entry, f"{prefix}{name}.")
    return entries
