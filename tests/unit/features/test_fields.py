"""Test that the table of what a board does with each field covers the schema, and nothing else."""

import pytest

from kube32_sim.apimachinery.leniency import VOLUME_SCHEMA_KEY, with_sd_volume_source
from kube32_sim.apimachinery.schema import get_definition, get_ref_key
from kube32_sim.apis.builtin import build_builtin_table
from kube32_sim.features.strict.fields import FIELDS, IGNORED, POD_SPEC, Field, Table, When, get_fields
from kube32_sim.options import FIRMWARES
from tests.support.fields import flatten

NOT_COVERED = {"apiVersion", "kind", "metadata", "status"}
POD_SPEC_KEY = "io.k8s.api.core.v1.PodSpec"


def compare(table: Table, key: str, prefix: str = "") -> list[str]:
    """Return the differences between a table and the schema's definition `key`."""
    definition = with_sd_volume_source(get_definition(key)) if key == VOLUME_SCHEMA_KEY else get_definition(key)
    properties = definition["properties"]
    problems = [f"classify {prefix}{name}" for name in sorted(properties.keys() - table.keys() - NOT_COVERED)]
    for name, entry in table.items():
        if name not in properties:
            problems.append(f"remove {prefix}{name}")
        elif not isinstance(entry, Field):
            child_key = get_ref_key(properties[name].get("items", properties[name]))
            assert child_key is not None
            problems += compare(entry, child_key, f"{prefix}{name}.")
    return problems


@pytest.mark.parametrize("firmware", FIRMWARES)
def test_tables_have_exactly_the_fields_of_the_schema(firmware: str) -> None:
    types = build_builtin_table()
    for resource, table in get_fields(FIRMWARES[firmware]).items():
        key = types.get_by_group_resource(resource).schema
        assert key is not None
        assert compare(table, key, f"{resource[1]}: ") == [], "update kube32_sim/features/strict/fields.py"


def test_comparison_finds_missing_and_obsolete_fields_in_list_items() -> None:
    volumes = POD_SPEC["volumes"]
    assert not isinstance(volumes, Field)
    table = {**POD_SPEC, "volumes": {"floppy": IGNORED, **{name: volumes[name] for name in volumes.keys() - {"nfs"}}}}
    assert compare(table, POD_SPEC_KEY) == ["classify volumes.nfs", "remove volumes.floppy"]


def test_each_field_that_the_hook_names_has_a_remedy() -> None:
    entries = [entry for table in FIELDS.values() for entry in flatten(table).values()]
    assert all(entry.remedy for entry in entries if entry.when in (When.ALWAYS, When.WITH_MODULE, When.WITH_STRICT))


def test_hook_looks_for_each_kind_of_entry_where_the_table_has_it() -> None:
    """The hook checks a workload only by its pod spec, in which it does not distinguish strict mode."""
    assert When.WITH_STRICT not in {entry.when for entry in flatten(POD_SPEC).values()}
    for resource, table in FIELDS.items():
        entries = flatten(table)
        outside = {entry.when for path, entry in entries.items() if not path.startswith("spec.template.")}
        if resource[1] != "pods":
            assert When.WITH_MODULE not in outside
        if "spec.template.spec.hostname" in entries:
            assert outside.isdisjoint((When.ALWAYS, When.WITH_STRICT))
