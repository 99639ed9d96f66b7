"""Path expansion: the files that a glob, a regular expression or a folder stands for."""

import re
from collections.abc import Iterator, Sequence
from contextlib import suppress
from fnmatch import fnmatchcase
from glob import iglob
from pathlib import Path
from typing import Final, NamedTuple

from kotoba_server.importer.formats import guess_format
from kotoba_server.importer.model.sources import BadSource

__all__ = ["Match", "matches"]

_BY_PRODUCT: Final = re.compile(
    r".*\.kotoba-.*|_SUCCESS|_(common_)?metadata|_(started|committed)_\d+|\..*\.crc|\.DS_Store|\._.*"
)
"""Files that the importer, Spark, Dask and macOS leave beside the data."""
_TABLE_FORMATS: Final = {
    "_delta_log": "a Delta Lake table",
    "metadata/*.metadata.json": "an Iceberg table",
    ".hoodie": "a Hudi table",
}
"""Their folders also hold the Parquet files of deleted rows."""


class Match(NamedTuple):
    """A file, or a folder and the parts of its Parquet dataset."""

    path: Path
    files: tuple[Path, ...] = ()


def matches(name: str) -> list[Match]:
    """Expand a name, in natural order. One that matches nothing is returned. Raises BadSource."""
    path = Path(name)
    found = [path] if path.exists() else _expanded(path)
    expanded = [_dataset(match) if match.is_dir() else Match(match) for match in found or [path]]
    if found and not path.exists() and (dataset := _partitioned(path, expanded)):
        return [dataset]
    return expanded


def _expanded(pattern: Path) -> list[Path]:
    """Expand globs in any component, or a regular expression in the last."""
    if pattern.parent.is_dir():
        folders = [pattern.parent]
    else:
        folders = list(map(Path, iglob(f"{pattern.parent}/", recursive=True)))
        folders = [folder for folder in folders if "_temporary" not in folder.parts]
    entries = [path for folder in folders for path in folder.iterdir()]
    entries = [path for path in entries if not _BY_PRODUCT.fullmatch(path.name)]
    files = list(filter(Path.is_file, entries))
    found = [path for path in files if fnmatchcase(path.name, pattern.name)]
    with suppress(re.error):
        found = found or [path for path in files if re.fullmatch(pattern.name, path.name)]
    if not found:
        found = [path for path in entries if fnmatchcase(path.name, pattern.name)]
        found = [path for path in found if path.is_dir() and not _is_hidden(path)]
    return sorted(set(found), key=_natural)


def _natural(path: Path) -> str:
    return re.sub(r"\d+", lambda digits: digits[0].zfill(20), str(path))


def _is_hidden(path: Path) -> bool:
    return path.name.startswith((".", "_")) and "=" not in path.name


def _partitioned(pattern: Path, found: Sequence[Match]) -> Match | None:
    """Join Parquet files if a glob matched folders such as ``year=2024``, which give a column."""
    root = next(folder for folder in pattern.parents if folder.is_dir())
    files = [path for match in found for path in match.files or [match.path]]
    if not any("=" in str(path.parent.relative_to(root)) for path in files):
        return None
    if any(match.files and "=" not in str(match.path.relative_to(root)) for match in found):
        return None  # They are whole datasets.
    if not all(map(_is_parquet, files)):
        return None
    _require_plain(root)
    return _with_name(root, files)


def _dataset(folder: Path) -> Match:
    _require_plain(folder)
    files: list[Path] = []
    for path in _files_below(folder):
        if not _is_parquet(path):
            raise BadSource(
                f"cannot read {folder}: a folder is read as a Parquet dataset, but this one holds "
                f"{path.relative_to(folder)}; name the files with a glob, as in '{folder}/**/*.csv'"
            )
        files.append(path)
    if not files:
        raise BadSource(f"cannot read {folder}: the folder has no data files")
    return _with_name(folder, sorted(files, key=_natural))


def _require_plain(folder: Path) -> None:
    for marker, what in _TABLE_FORMATS.items():
        if any(folder.glob(marker)):
            raise BadSource(f"{folder} cannot be imported: it is {what}; export it as Parquet")


def _files_below(folder: Path) -> Iterator[Path]:
    for path in folder.iterdir():
        if _is_hidden(path) or _BY_PRODUCT.fullmatch(path.name):
            continue
        if path.is_dir():
            yield from _files_below(path)
        elif path.is_file() and not path.name.endswith("_$folder$"):
            yield path


def _is_parquet(path: Path) -> bool:
    try:
        return guess_format(path) == "parquet"
    except BadSource:
        return False


def _with_name(folder: Path, files: Sequence[Path]) -> Match:
    """Spell out ``.`` and ``..``, because the state file is named after the folder."""
    named = folder if folder.name not in ("", "..") else folder.resolve()
    return Match(named, tuple(named / path.relative_to(folder) for path in files))
