"""The importer's data: input files, their content, typed columns, and the rows built from them."""
