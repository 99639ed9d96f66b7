"""Request and response schemas of the REST API, from which the OpenAPI document is generated.

Class docstrings and field descriptions appear in that document. Generated clients use the class
names, so those must not change.
"""
