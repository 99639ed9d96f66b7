"""Refuses to resume an import whose chunks may have gained a row that begins like a comment.

0.9.0 skipped some rows such as ``#metoo,hashtag``. A chunk that it had sent would now be sent with
other rows, and its entities would be created twice.
"""

from collections.abc import Sequence

from kotoba_server.command_errors import CommandFailed
from kotoba_server.importer.formats.csv.headings import COMMENT_MARK
from kotoba_server.importer.ledger import Ledger
from kotoba_server.importer.model.headers import position_key
from kotoba_server.importer.planning.derived import Identified, file_of
from kotoba_server.importer.planning.samples import cells_of

__all__ = ["require_same_rows"]


def require_same_rows(ledger: Ledger, identified: Sequence[Identified]) -> None:
    """Raise CommandFailed if an unfinished file may be read otherwise than when it was begun."""
    for one in () if ledger.stores_marked_rows else identified:
        file, begun = file_of(one.input), ledger.files.begun(one.identity)
        if begun is None or begun.done or begun.types is not None or file.format != "csv":
            continue
        if marked := next(filter(COMMENT_MARK.match, cells_of(file, position_key(0))), None):
            raise CommandFailed(
                f"{file.path}: an earlier release began this import, and may have skipped the row "
                f"{marked[:40]!r}. Finish it with the kotoba command of that release, or delete "
                "the state file and add --update",
                exit_code=2,
            )
