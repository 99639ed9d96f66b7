"""Refuses to start with credentials that an earlier release has been ignoring.

Up to 0.9.0, an open cluster ignored a configured admin key or first user. Adopting them at an
upgrade would permanently lock out its programs, so the operator has to choose. A start without them
raises the folder's format, and a later start with them adopts them. That takes two changes of the
settings, which no automatic restart makes.
"""

from pathlib import Path

from cluster_core.catalog.access.first_administrator import initial_credentials
from cluster_core.catalog.access.stored_credentials import table_in
from cluster_core.catalog.servers.identity import Identity
from cluster_core.common.config import KeyConfig
from cluster_core.common.versioning.data_format import (
    OLDEST_READ,
    declared_format,
    format_of,
    has_data,
)
from cluster_core.common.versioning.versions import V0_10_LATE_ADMINISTRATOR
from cluster_core.errors import KotobaError, Refused

__all__ = ["refuse_ignored_credentials"]


def refuse_ignored_credentials(folder: Path, config: KeyConfig) -> None:
    """Raise Refused if ``folder`` has an open cluster of an earlier release. Changes no file."""
    is_earlier = OLDEST_READ <= (declared_format(folder) or 0) < format_of(V0_10_LATE_ADMINISTRATOR)
    if not (config.has_administrator and is_earlier and has_data(folder)):
        return
    given = {"KOTOBA_AUTH": config.first_user, "the admin key": config.admin}
    what = " and ".join(name for name, value in given.items() if value)
    try:
        if not _is_open(folder):
            return
    except (KotobaError, OSError) as error:
        raise Refused(
            f"this cluster was created open, so earlier releases ignored {what}. Its store cannot "
            f"be read to see whether it is still open: {error}. Start without {what}; a cluster "
            "that has users or keys keeps them"
        ) from None
    raise Refused(
        f"this cluster is open, because earlier releases ignored {what}. Adopting credentials "
        "cannot be undone, and locks out the programs that send none, so the data folder is "
        f"unchanged. To stay open, start without {what}. To adopt, do the same, wait until all "
        f"servers run this release and are ready, and then restart with {what}"
    )


def _is_open(folder: Path) -> bool:
    """Raises KotobaError or OSError if that depends on a store that is unreadable."""
    from cluster_core.storage.volume import FolderVolume

    volume = FolderVolume(folder)
    _, identity = Identity.find_in(volume.load_identity()) or (None, None)
    cluster = identity.initial_cluster if identity else None
    if cluster is None or not initial_credentials(cluster).is_open:
        return False
    with volume.peek() as get:
        table = table_in(get)
    return table is None or table.credentials.is_open
