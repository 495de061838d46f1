"""Sphinx configuration. docs/contributing/maintenance.md has the build command."""

import re

from kube32_sim.version import VERSION

project = "kube32-sim"
release = VERSION
extensions = ["myst_parser"]

myst_heading_anchors = 6  # Resolve links to headings as GitHub does.
smartquotes = False  # Otherwise --option is rendered with an en dash.

html_theme = "furo"
html_show_copyright = False


def append_toctrees(app, name, source):
    """Build the sidebar from the links in index.md, because a repository browser would show a toctree as code."""
    if name != "index":
        return
    for section in source[0].split("\n## ")[1:]:
        caption = section.partition("\n")[0]
        pages = re.findall(r"\]\((\S+)\.md\)", section)
        source[0] += "\n".join(["\n```{toctree}", ":hidden:", f":caption: {caption}", "", *pages, "```\n"])


def setup(app):
    app.connect("source-read", append_toctrees)
