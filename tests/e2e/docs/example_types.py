"""Type-check every example against an installed package: `python -m tests.e2e.docs.example_types PYTHON`.

The examples are the files in examples/ and the Python blocks of the README and the documentation. `.ci/wheel` runs this
with the interpreter of the environment that has the wheel.
"""

import re
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path

CLONE = Path(__file__).parents[3]
FIXTURE_TYPES = {"kube32": "Kube32", "kube32_session": "Kube32", "kube32_factory": "Kube32Factory"}
_BLOCK = re.compile(r"^```python\n(.*?)^```$", re.M | re.S)


def list_examples() -> Iterator[tuple[Path, str]]:
    """Yield each example's path and source. A page's blocks are joined, and keep their line numbers."""
    files = {path: path.read_text(encoding="utf-8") for path in CLONE.glob("examples/**/*.py")}
    yield from files.items()
    for path in (CLONE / "README.md", *CLONE.glob("docs/**/*.md")):
        if path.stem == "python-api" or path.parent.name == "contributing":  # These show signatures and internals.
            continue
        text, source = path.read_text(encoding="utf-8"), ""
        for block in _BLOCK.finditer(text):
            is_excerpt = any(block[1] in file for file in files.values())  # It lacks the imports of its file.
            if re.match(r"# \w+\.py\n", block[1]) and source:  # The reader saves this block as another file.
                yield path.with_stem(f"{path.stem}_{block.start()}"), source
                source = ""
            if not is_excerpt:
                source += "\n" * (text.count("\n", 0, block.start(1)) - source.count("\n")) + block[1]
        if source:
            yield path, source


def annotate_fixtures(source: str) -> str:
    """Give the fixtures their types, because mypy checks no function without annotations."""

    def annotate(signature: re.Match[str]) -> str:
        pattern = rf"\b({'|'.join(FIXTURE_TYPES)})(?=[,)])"
        return re.sub(pattern, lambda name: f'{name[0]}: "_testing.{FIXTURE_TYPES[name[0]]}"', signature[0])

    return re.sub(r"def \w+\([^)]*\)", annotate, source) + "from kube32_sim import testing as _testing\n"


def main(python: str) -> int:
    with tempfile.TemporaryDirectory() as directory:
        # The environment lacks libraries such as kopf, but it must have ours.
        settings = "[mypy]\nignore_missing_imports = true\n[mypy-kube32_sim.*]\nignore_missing_imports = false\n"
        Path(directory, "mypy.ini").write_text(settings, encoding="utf-8")
        for path, source in list_examples():
            module = re.sub(r"\W", "_", str(path.relative_to(CLONE).with_suffix("")))
            Path(directory, f"{module}.py").write_text(annotate_fixtures(source), encoding="utf-8")
        command = [sys.executable, "-m", "mypy", "--python-executable", python, "."]
        return subprocess.run(command, cwd=directory, check=False).returncode


if __name__ == "__main__":
    sys.exit(main(sys.argv[1]))
