"""A read-only connection to the source database, through Neo4j's official driver."""

import logging
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import replace
from functools import partial
from typing import Any, Final

from neo4j import READ_ACCESS, Driver, GraphDatabase, Session, Transaction
from neo4j.exceptions import AuthError, ClientError, DatabaseError, DriverError, Neo4jError

from kotoba_server.command_errors import CommandFailed
from kotoba_server.connection.credentials import ask_password
from kotoba_server.connection.tls_trust import tls_for
from kotoba_server.importer.bolt_source.address import PASSWORD_VARIABLE, Address
from kotoba_server.importer.bolt_source.driver import unusable_driver
from kotoba_server.importer.bolt_source.values import DECODERS

__all__ = ["Connection", "Listing", "connected", "retried"]

Listing = list[dict[str, Any]]

_DEFAULT_USER: Final = "neo4j"
_FETCH_ALL: Final = -1
"""Lets the source work while its records are decoded. The driver reads one at a time, so TCP holds
back the rest.
"""
_TIMEOUT_S: Final = 7 * 86_400.0
"""Replaces the source's default timeout, which is meant for everyday transactions. Neo4j 4.2 to 5.2
keep their own if it is shorter.
"""
_CONNECTION_LIFETIME_S: Final = 60.0
"""An older connection is not reused: a gateway may have dropped it silently during the load."""
_RETRY_PAUSES_S: Final = (0.0, 0.5, 2.0)


def retried[T](read: Callable[[], T]) -> T:
    """Call ``read`` again after a lost connection or a transient error. The driver reconnects."""
    for pause_s in _RETRY_PAUSES_S:
        try:
            return read()
        except (DriverError, Neo4jError) as error:
            if not error.is_retryable():
                raise
        time.sleep(pause_s)
    return read()


class Connection:
    """Runs statements in read sessions, in which a server refuses to write."""

    def __init__(self, driver: Driver, address: Address) -> None:
        self._driver = driver
        self._address = address

    def listing(self, *statements: str, database: str | None = None) -> Listing | None:
        """Return the rows of the first statement that the source knows and allows, if any."""
        for statement in statements:
            try:
                return retried(partial(self._rows, statement, database))
            except AuthError:
                raise
            except ClientError, DatabaseError:
                continue
        return None

    @contextmanager
    def transaction(self) -> Iterator[Transaction]:
        """Yield a read transaction without a practical time limit, which decodes values exactly."""
        with self._session() as session, session.begin_transaction(timeout=_TIMEOUT_S) as reading:
            try:  # The driver has no public way to replace a decoder, or to abandon a result.
                connection: Any = reading._connection
                connection.hydration_handler.struct_hydration_functions.update(DECODERS)
                kill = connection.kill
            except AttributeError:
                raise unusable_driver() from None
            try:
                yield reading
            except BaseException:
                kill()  # A rollback would first receive all remaining records.
                raise

    def _rows(self, statement: str, database: str | None) -> Listing:
        with self._session(database) as session:
            return session.run(statement).data()

    def _session(self, database: str | None = None) -> Session:
        return self._driver.session(
            database=database or self._address.database,
            default_access_mode=READ_ACCESS,
            fetch_size=_FETCH_ALL,
        )


@contextmanager
def connected(address: Address) -> Iterator[Connection]:
    """Connect and sign in. A failure of the source, also later, raises CommandFailed."""
    # The driver would log each failure and notification besides raising it.
    logging.getLogger("neo4j").addHandler(logging.NullHandler())
    try:
        with _signed_in(address) as driver:
            yield Connection(driver, address)
    except AuthError as error:
        raise CommandFailed(f"{address} refused the login: {error.message}", exit_code=2) from None
    except Neo4jError as error:
        raise CommandFailed(f"cannot read {address}: {error.message} ({error.code})") from None
    except DriverError as error:
        raise CommandFailed(f"cannot read {address}: {_first_cause(error)}") from None


def _signed_in(address: Address) -> Driver:
    """Prompt for a password if a user is named, or if the source turns out to need one."""
    if address.user is None and address.password is None:
        try:
            return _verified(address)
        except AuthError:
            pass
    user, password = address.user or _DEFAULT_USER, address.password
    if password is None:
        hint = f"set {PASSWORD_VARIABLE}, or use --from-password-file FILE"
        password = ask_password(f"Password of {user} at {address.server}: ", hint)
    return _verified(replace(address, user=user, password=password))


def _verified(address: Address) -> Driver:
    scheme = address.scheme.removesuffix("+s")
    # Our context also has the authorities of --tls-ca.
    tls: Any = {} if scheme == address.scheme else {"ssl_context": tls_for("https:")}
    auth = None if address.user is None else (address.user, address.password or "")
    url = f"{scheme}://{address.server}{address.query}"
    driver = GraphDatabase.driver(
        url, auth=auth, max_connection_lifetime=_CONNECTION_LIFETIME_S, **tls
    )
    try:
        with driver.session(database=address.database, default_access_mode=READ_ACCESS) as session:
            session.run("RETURN 1").consume()
    except ValueError as error:  # a host name that does not resolve
        driver.close()
        raise DriverError(str(error)) from None
    except BaseException:
        driver.close()
        raise
    return driver


def _first_cause(error: BaseException) -> BaseException:
    """Look behind "Unable to retrieve routing information", as for an untrusted certificate."""
    while (cause := error.__cause__) is not None or isinstance(error, BaseExceptionGroup):
        error = error.exceptions[0] if isinstance(error, BaseExceptionGroup) else cause or error
    return error
