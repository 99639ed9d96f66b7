/** The paths of the HTTP API for a named database. */

const NAME = /^[A-Za-z0-9][A-Za-z0-9._-]{0,62}$/;
/** Lists the routes of the whole cluster, so that an unknown one never reaches `neo4j`. */
const OF_DATABASE =
  /^\/?v1\/(?!(backups|databases|follow|followers|keys|members|pins|rebalance|usage)\b)/;

/**
 * Returns the path of a database. Throws a `TypeError` for what cannot be a name. Escaping would
 * not be enough, because servers and proxies resolve `%2F` and `..`.
 */
export function databasePath(name: string): string {
  if (!NAME.test(name))
    throw new TypeError(`${JSON.stringify(name)} is not the name of a database`);
  return `/v1/databases/${name}`;
}

/** Returns the path at which `database` serves the route `path`. */
export function pathIn(database: string | undefined, path: string): string {
  return database === undefined ? path : path.replace(OF_DATABASE, `${databasePath(database)}/`);
}
