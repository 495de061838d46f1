"""The code of the helper processes, which do what the server cannot: enter namespaces, and clean up after its death.

A helper starts without `site-packages`, so this package must import only itself and the standard library.
"""
