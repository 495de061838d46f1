"""Sphinx configuration. CONTRIBUTING.md has the build command."""

from kube32_sim.version import VERSION

project = "kube32-sim"
release = VERSION
extensions = ["myst_parser", "sphinx.ext.autodoc", "sphinx.ext.napoleon"]

myst_heading_anchors = 6  # Resolve links to headings as GitHub does.
smartquotes = False  # Otherwise --option is rendered with an en dash.
default_role = "literal"  # Docstrings mark code with single backticks.
autodoc_default_options = {"members": True, "undoc-members": True, "member-order": "bysource"}
napoleon_use_ivar = True  # Otherwise entries under "Attributes:" collide with the members that autodoc lists.
autodoc_preserve_defaults = True
python_maximum_signature_line_length = 100

html_theme = "furo"
html_show_copyright = False
