"""Times every built-in function and procedure at two sizes, in Kotoba and in Neo4j with APOC.

A statement takes its arguments from stored properties that differ from row to row, so that no
call can be folded or shared. It ends in an aggregate that needs every result, and whose value is
compared between the databases.
"""
