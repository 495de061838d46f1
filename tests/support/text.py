"""Parse the human-readable output of kubectl."""

import re


def rows(table: str) -> list[dict[str, str]]:
    """Parse a table into one dict per row, keyed by header. Columns are at least two spaces apart."""
    lines = [line for line in table.splitlines() if line.strip()]
    headers = list(re.finditer(r"\S+(?: \S+)*", lines[0]))
    ends = [header.start() for header in headers[1:]] + [None]
    spans = [(header[0], header.start(), end) for header, end in zip(headers, ends, strict=True)]
    return [{header: line[start:end].strip() for header, start, end in spans} for line in lines[1:]]


def section(description: str, title: str) -> str:
    """Return the text after `Title:` in `kubectl describe` output, including its indented lines."""
    match = re.search(rf"^{re.escape(title)}:(.*\n(?:[ \t]+.*\n)*)", description + "\n", re.M)
    assert match, f"no {title} in:\n{description}"
    return match[1]
