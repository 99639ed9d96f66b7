"""Request parsing: turns headers, query parameters and bodies into validated requests."""
