"""Execution of Cypher's administration commands, and the rows of their listings.

The parser (``cypher/parser/administration.py``) turns a command into a name and arguments.
``commands.py`` maps each name to one atomic change of the catalog, and ``listings.py`` each subject
of ``SHOW`` to its rows. Those of databases are in ``databases.py``. ``service.py`` is the entry
point, and ``transactions.py`` that of an explicit transaction.
"""
