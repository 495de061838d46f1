"""Sphinx configuration. docs/contributing/maintenance.md has the build command."""

import os
import posixpath
import re

from kube32_sim.version import VERSION

REPOSITORY_URL = os.environ.get("DOCS_REPOSITORY_URL")  # The workflow that publishes the site sets this.

project = "kube32-sim"
release = VERSION
extensions = ["myst_parser"]

myst_heading_anchors = 6  # Resolve links to headings as GitHub does.
smartquotes = False  # Otherwise --option is rendered with an en dash.

html_theme = "furo"
html_show_copyright = False
html_copy_source = False
html_title = f"{project} {release}"
html_static_path = ["tables.css"]
html_css_files = ["tables.css"]


def append_toctrees(app, name, source):
    """Build the sidebar from the lists in index.md, because a repository browser would show a toctree as code."""
    if name != "index":
        return
    for section in source[0].split("\n## ")[1:]:
        caption = section.partition("\n")[0]
        if pages := re.findall(r"^- .*\]\((\S+)\.md\)$", section, re.M):
            source[0] += format_toctree(f":caption: {caption}", "", *pages)
    if REPOSITORY_URL:
        source[0] += format_toctree(f"Source code <{REPOSITORY_URL}>")


def format_toctree(*lines):
    return "\n".join(["\n```{toctree}", ":hidden:", *lines, "```\n"])


def link_to_repository(app, name, source):
    """Point links that leave docs/ at the repository. Otherwise, a click on one downloads a copy of the file."""

    def replace(match):
        path = posixpath.normpath(posixpath.join("docs", posixpath.dirname(name), match[1]))
        return match[0] if path.startswith("docs/") else f"]({REPOSITORY_URL}/blob/main/{path})"

    source[0] = re.sub(r"\]\((\.\./[^)\s]+)\)", replace, source[0])


def setup(app):
    app.connect("source-read", append_toctrees)
    if REPOSITORY_URL:
        app.connect("source-read", link_to_repository)
