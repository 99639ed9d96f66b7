"""Access control: API keys, users, roles and logins."""
