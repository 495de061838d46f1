"""Send every ordinary form of a file through everything that reads one."""

import argparse
import json
import re
import subprocess
import sys
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
import yaml

from kube32_sim.cli.arguments import build_parser
from kube32_sim.options import CommandError, OptionError
from kube32_sim.storage.interface import StoreError
from kube32_sim.testing.kind.command import KindError
from tests.support.file_readers import READERS
from tests.support.servers import CLONE

BOM = "\ufeff"
ALL = ("yaml", "json", "toml", "csv", "pem", "token")
COMMENTED = ("yaml", "toml", "csv", "pem")
REFUSALS = (CommandError, OptionError, StoreError, KindError, ValueError)


def to_json(text: str, **options: object) -> str:
    return json.dumps(yaml.safe_load(text), **options)


FORMS: dict[str, tuple[tuple[str, ...], Callable[[str], bytes]]] = {
    "UTF-8 with a BOM": (ALL, lambda text: text.encode("utf-8-sig")),
    "UTF-16 from PowerShell": (ALL, lambda text: (BOM + text).replace("\n", "\r\n").encode("utf-16-le")),
    "big-endian UTF-16": (ALL, lambda text: (BOM + text).encode("utf-16-be")),
    "CRLF": (ALL, lambda text: text.replace("\n", "\r\n").encode()),
    "no final newline": (ALL, lambda text: text.rstrip().encode()),
    "blank lines": (ALL, lambda text: f"\n\n{text}\n\n".encode()),
    "an accented comment": (COMMENTED, lambda text: f"# Société Générale\n{text}".encode()),
    "a comment in Windows-1252": (("pem",), lambda text: f"# Société Générale\n{text}".encode("cp1252")),
    "joined files with BOMs": (("yaml",), lambda text: f"{BOM}# one\n{BOM}---\n{BOM}{text}".encode()),
    "joined lines with BOMs": (("csv", "pem"), lambda text: f"{BOM}# one\n{BOM}{text}".encode()),
    "a leading document of comments": (("yaml",), lambda text: f"---\n# Source: empty.yaml\n---\n{text}".encode()),
    "a trailing separator": (("yaml",), lambda text: f"{text}---\n".encode()),
    "a directive and an end marker": (("yaml",), lambda text: f"%YAML 1.1\n---\n{text}...\n".encode()),
    "compact JSON": (("yaml",), lambda text: to_json(text).encode()),
    "JSON with tabs, in UTF-16": (("yaml",), lambda text: to_json(text, indent="\t").encode("utf-16")),
    "a spreadsheet's blank rows": (("csv",), lambda text: f",,,\n{text},,,\n".encode()),
    "a header row": (("csv",), lambda text: f"token,user,uid,groups\n{text}".encode()),
    "a header row in prose": (("csv",), lambda text: f"Bearer Token, User name, ID, Groups\n{text}".encode()),
}
"""The formats that each form applies to, and the function that saves a text in it."""


@pytest.mark.parametrize(
    ("name", "form"), [(name, form) for name in READERS for form in FORMS if READERS[name].format in FORMS[form][0]]
)
def test_ordinary_form_gives_the_result_of_a_clean_file(tmp_path: Path, name: str, form: str) -> None:
    reader, path = READERS[name], tmp_path / "input"
    path.write_bytes(reader.sample.encode())
    expected = reader.read(path)
    assert expected
    path.write_bytes(FORMS[form][1](reader.sample))
    assert reader.read(path) == expected


@pytest.mark.parametrize("name", [name for name in READERS if READERS[name].format != "pem"])
@pytest.mark.parametrize(("start", "line"), [("\n\n# café\n".encode("cp1252"), 3), ("# a\n".encode("utf-16-le"), 1)])
def test_other_encoding_is_refused_with_its_line(tmp_path: Path, name: str, start: bytes, line: int) -> None:
    path = tmp_path / "input"
    path.write_bytes(start + READERS[name].sample.encode())
    with pytest.raises(REFUSALS, match=f"line {line}: the text is not UTF-8"):
        READERS[name].read(path)


@pytest.mark.parametrize("name", ["faults set file", "--faults", "--scheduler-config", "kind --config"])
def test_second_document_is_refused_where_one_is_expected(tmp_path: Path, name: str) -> None:
    path = tmp_path / "input"
    path.write_text(f"{to_json(READERS[name].sample)}\n---\n{READERS[name].sample}")
    with pytest.raises(REFUSALS, match="line 2: a second document starts here"):
        READERS[name].read(path)


READ_UNDER_MEMORY_CAP = """
import resource, sys
from pathlib import Path
from tests.support.file_readers import READERS
resource.setrlimit(resource.RLIMIT_AS, (3 << 30, 3 << 30))
for name, reader in READERS.items():
    try:
        reader.read(Path(sys.argv[1]))
    except Exception as error:
        print(f"{name}: {error!r}")
"""


@pytest.mark.slow
@pytest.mark.skipif(sys.platform != "linux", reason="needs sparse files and a cap on memory")
@pytest.mark.parametrize("source", ["4 GB", "4 GB with the header of a snapshot", "/dev/zero"])
def test_huge_file_is_refused_with_a_documented_limit(tmp_path: Path, source: str) -> None:
    path = tmp_path / "input"
    if source == "/dev/zero":
        path.symlink_to(source)
    else:
        with path.open("wb") as file:
            file.write(READERS["snapshot load files"].sample.encode() if "header" in source else b"")
            file.truncate(4 << 30)
    command = [sys.executable, "-c", READ_UNDER_MEMORY_CAP, path]
    errors = subprocess.run(command, cwd=CLONE, capture_output=True, text=True, check=True, timeout=120).stdout
    assert len(errors.splitlines()) == len(READERS)
    limits_page = (CLONE / "docs/reference/limits.md").read_text()
    for error in errors.splitlines():
        if "header" in source and "not UTF-8" in error:  # A snapshot has no limit, but cannot contain NUL.
            continue
        limit = re.search(r"larger than the limit of (\d+ MiB)", error)
        assert limit, error
        assert limit[1] in limits_page


def iter_file_arguments(parser: argparse.ArgumentParser, command: str = "") -> Iterator[tuple[str, str]]:
    for action in parser._actions:
        if isinstance(action, argparse._SubParsersAction):
            for name, subparser in action.choices.items():
                yield from iter_file_arguments(subparser, f"{command} {name}".strip())
        elif re.search("FILE|PATH", str(action.metavar)):
            yield command, action.option_strings[-1] if action.option_strings else action.dest


def test_every_argument_that_takes_a_file_is_in_the_table() -> None:
    arguments = set(iter_file_arguments(build_parser()))
    missing = {f"{command} {name}" for command, name in arguments if name not in READERS} - READERS.keys()
    assert missing == {"snapshot save file"}  # This one is written.


RAW_READ = re.compile(r"\.read_(text|bytes)\(|sys\.stdin\.(buffer|read)|yaml\.(safe_)?load|utf-8-sig|utf-16")
NOT_USERS_DATA = (
    "apimachinery/inputs/",
    "apimachinery/serializer/yamltext.py",  # request bodies
    "apis/kube32/wasm.py",  # a method of the same name
    "kubelet/runtime/local/",  # the host's system files
    "testing/executables/lookup.py",  # Python source and programs
    "testing/isolation/",  # our own kubeconfigs, and a search that must not fail on any file
    "testing/kind/command.py",  # passes the bytes on
    "testing/kind/kubeconfigs.py",  # our own placeholder
    "testing/shared_clock/",  # Python source
)


def test_no_other_module_reads_or_decodes_a_file_by_itself() -> None:
    package = CLONE / "kube32_sim"
    modules = [path for path in package.rglob("*.py") if RAW_READ.search(path.read_text(encoding="utf-8"))]
    names = [path.relative_to(package).as_posix() for path in modules]
    assert [name for name in names if not name.startswith(NOT_USERS_DATA)] == []
