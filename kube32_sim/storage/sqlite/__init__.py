"""The SQLite backend, which holds all objects in memory and persists writes before clients see them."""
