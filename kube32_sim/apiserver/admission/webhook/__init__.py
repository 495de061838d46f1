"""Select and call admission webhooks, and interpret their responses."""
