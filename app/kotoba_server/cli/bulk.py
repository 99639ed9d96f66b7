"""Help of ``kotoba import`` and ``kotoba export``."""

import typer

from kotoba_server.cli.exports.options import ExportOptions
from kotoba_server.cli.options import with_options
from kotoba_server.importer.bolt_source.driver import import_driver
from kotoba_server.importer.options import ImportOptions

__all__ = ["export", "import_"]


@with_options(ImportOptions)
def import_(url: str, options: ImportOptions) -> None:
    """Import from CSV, Parquet, Excel, JSON and GraphML files, or from Neo4j.

    \b
      kotoba import --nodes Person=people.csv --edges KNOWS=knows.csv

    \b
    people.csv:  id,name,age          knows.csv:  source,target,since
                 p1,Alice,30                      p1,p2,2020

    \b
    Other headers:
      kotoba import --nodes Person=people.csv --map 'no=:ID' --map 'Age (years)=age:int'

    \b
    An edge list without a node file:
      kotoba import --edges KNOWS=knows.csv --create-missing-nodes

    \b
    A foreign key as an edge:
      kotoba import --nodes Staff=staff.csv --foreign-key 'Staff.boss-[REPORTS_TO]->Staff'

    \b
    After people.csv was edited, or every night:
      kotoba import --update --node-key Person=id --nodes Person=people.csv

    \b
    A running Bolt database, with its indexes and constraints, into an empty one:
      kotoba import --from neo4j://old-server:7687

    With --bulk it is several times as fast. The database must be empty, and serves no other
    client until the load is verified; kotoba restore --give-up empties it again.

    With --update each row updates the node with its key, or creates it; unchanged nodes are not
    written. An empty field removes the property. Properties and nodes that the file does not have
    are kept. --node-key declares a unique index, and is not needed after that.

    To resume an interrupted import, run the same command again; nothing is written twice. The
    same command also imports rows that were appended. It stops before writing if a file repeats
    an earlier import, and warns of other rows that the graph already has.

    Exit code 3: done, but some rows failed; they are listed in the errors file. With --from,
    also if counts differ, or if a value, index or constraint was not carried over.
    See docs/use/import-export.md.
    """
    if options.from_url is not None:
        import_driver()
        from kotoba_server.cli.commands.bolt_import import import_database

        raise typer.Exit(import_database(url, options))
    from kotoba_server.cli.commands.bulk_import import import_files

    raise typer.Exit(import_files(url, options))


@with_options(ExportOptions)
def export(url: str, options: ExportOptions) -> None:
    """Export the graph from one consistent snapshot.

    \b
      kotoba export --nodes nodes.ndjson --edges edges.ndjson
      kotoba export --nodes nodes.csv.gz --edges edges.parquet
      kotoba export graph.graphml
      kotoba export --car graph.car
      kotoba export --nodes - | jq .properties.name

    kotoba import reads these files again. The archive is CAR version 1, for IPLD tools; every
    block's hash is checked on the way. The summary goes to stderr.

    \b
    For Neo4j, with the indexes and constraints:
      kotoba export graph.cypher
      kotoba export --format neo4j-admin graph

    Exit code 3: done, but Neo4j cannot hold a value, index or constraint as it is; they are
    listed. See docs/use/export.md.
    """
    from kotoba_server.cli.exports.targets import neo4j_target

    if (target := neo4j_target(options)) is not None:
        from kotoba_server.cli.commands.neo4j_export import export_for_neo4j

        raise typer.Exit(export_for_neo4j(url, options, target))
    from kotoba_server.cli.commands.bulk_export import export_files

    export_files(url, options)
