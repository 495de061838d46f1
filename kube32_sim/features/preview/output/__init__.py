"""Format the answers as tables, JSON or YAML."""
