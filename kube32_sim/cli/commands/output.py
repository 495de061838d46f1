"""Write command results to standard output as JSON, YAML or text."""

import json
import sys
from typing import Any

from kube32_sim.apimachinery.serializer import yamltext
from kube32_sim.options import CommandError


def require_stdout() -> None:
    """Raise CommandError if standard output is closed."""
    if sys.stdout is None:
        raise CommandError("standard output is closed")


def format_document(value: Any, output: str) -> str:
    """Serialize a value in the `-o` format, "json" or "yaml", with a trailing newline."""
    if output == "json":
        return json.dumps(value, indent=4) + "\n"
    return yamltext.dumps(value)


def write_stdout(text: str) -> None:
    """Write and flush text. Raises BrokenPipeError if the reader has closed the pipe."""
    require_stdout()
    sys.stdout.write(text)
    sys.stdout.flush()
