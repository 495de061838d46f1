"""Sphinx configuration. CONTRIBUTING.md has the build command."""

from kube32_sim.version import VERSION

project = "kube32-sim"
release = VERSION
extensions = ["myst_parser"]

myst_heading_anchors = 6  # Resolve links to headings as GitHub does.
smartquotes = False  # Otherwise --option is rendered with an en dash.

html_theme = "furo"
html_show_copyright = False
