"""Kind-independent API code: errors, selectors, serialization, patches and managed fields.

Imports no other package of this project.
"""
