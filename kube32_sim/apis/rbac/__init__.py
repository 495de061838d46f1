"""Role-based access control, pure: what roles and bindings allow (`authorizer`, `grants`), who may write them
(`escalation`, `coverage`), roles made of others (`aggregation`), and those of every server (`bootstrap`).
"""
