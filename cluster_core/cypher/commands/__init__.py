"""Commands on the schema, on users and databases, and on running transactions."""
