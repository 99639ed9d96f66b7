/** Public client API: Cypher, writes, reads, change events and cluster administration. */

import { type BulkOptions, newKey, type Outcome, writeMany } from "./bulk.js";
import { Connection, type Parameters, type Patience, type Request } from "./connection.js";
import type { CredentialOptions } from "./credentials.js";
import { type Table, tableOf } from "./cypher.js";
import { databasePath } from "./database-paths.js";
import { KotobaError, NotFound, Truncated } from "./errors.js";
import { follow, type WebSocketClass } from "./events.js";
import { type Parse, toJson } from "./json.js";
import {
  type ByKey,
  type NodeRef,
  type Operation,
  type Plain,
  placeOf,
  type Properties,
} from "./operations.js";
import {
  type Ask,
  type Kind,
  type Page,
  pageOf,
  type QueryOf,
  type Returned,
  type RowOf,
  type Traverse,
} from "./queries.js";
import { type AskPage, Found, Rows, ROWS_MAX, Traversal } from "./rows.js";
import type {
  BackupJob,
  BackupJobsAnswer,
  ClusterStatus,
  Consistency,
  CypherAnswer,
  Database,
  DatabasesAnswer,
  Direction,
  Edge,
  Entity,
  EventMessage,
  Index,
  IndexesAnswer,
  Node,
  OperationAnswer,
  OrderBy,
  PathRow,
  Restore,
  RunningTransactions,
  SearchAnswer,
  SearchHit,
  StatementStatistics,
  StatementsReset,
  Termination,
  TransactionAnswer,
  Version,
  Where,
} from "./schema.js";

const TIMEOUT_MS = 30_000;
/** Its JavaScript values take several times as much memory. */
const RESULT_BYTES_MAX = 256 << 20;

/** Plain words, in which nothing is an operator; a query in Lucene's syntax; or a vector. */
export type Search = {
  readonly limit?: number;
  /** A Cypher condition on the variable `hit`. Only the nodes or edges that meet it are searched. */
  readonly filter?: string;
  /** The values of the filter's `$name` parameters. */
  readonly parameters?: Readonly<Record<string, unknown>>;
  /** `false` leaves the vectors out of the hits. */
  readonly includeVectors?: boolean;
} & (
  | { readonly text: string; readonly query?: never; readonly vector?: never }
  | { readonly query: string; readonly text?: never; readonly vector?: never }
  | { readonly vector: ArrayLike<number>; readonly text?: never; readonly query?: never }
);

export interface ClientOptions extends Settings, CredentialOptions {
  /** The database of every call that concerns one graph. The default is `neo4j`. */
  readonly database?: string | undefined;
  /** See {@link Client.session}. */
  readonly session?: string;
  /** Replaces the platform's `fetch`, for example to use a proxy or a private CA. */
  readonly fetch?: typeof fetch;
  /** Called with the error before each retry, for logging. */
  readonly onRetry?: (reason: KotobaError) => void;
  /** Replaces the platform's WebSocket, for example with the one from `ws`. */
  readonly WebSocket?: WebSocketClass;
}

/** Read consistency and timeout settings. See {@link Client.using}. */
export interface Settings {
  /** `strong` (the default), `read_your_writes`, or `eventual` (a server's local state). */
  readonly consistency?: Consistency;
  /** Reads the snapshot of the graph at this past time. */
  readonly asOf?: Date | string;
  /** The maximum staleness of an `eventual` read. */
  readonly maxStalenessMs?: number;
  /**
   * How long a call is retried. The default is 30,000. If given, it is also the timeout of a Cypher
   * statement, which otherwise has the server's default of a minute.
   */
  readonly timeoutMs?: number;
  /** The JSON that `cypher` collects of a large read. The default is 256 MiB; 0 means no limit. */
  readonly resultBytesMax?: number;
  /** Aborts calls, which throw its reason. A write in flight may still be applied. */
  readonly signal?: AbortSignal;
  /** @internal The parser of responses, which the dashboard replaces to keep whole floats. */
  readonly parse?: Parse;
}

export interface WriteOptions {
  /**
   * Pass your own key if the program may restart and retry. For one hour, the same key returns the
   * original response and writes nothing.
   */
  readonly idempotencyKey?: string;
}

export interface ChangeOptions extends WriteOptions {
  /** Applies the change only if the entity has this version. */
  readonly ifVersion?: string;
}

export interface EdgeOptions {
  /** The edge's source node. Passing it avoids a search. */
  readonly source?: NodeRef;
}

/** A single label or a list of labels. */
export type Labels = string | readonly string[];

export interface FindOptions {
  readonly where?: Where;
  /** Property names to sort by. A leading minus, as in `"-age"`, sorts in descending order. */
  readonly orderBy?: string | readonly string[];
  /** The maximum number of rows across all pages. */
  readonly limit?: number;
}

export interface PathOptions {
  /** Follows only edges with these labels. */
  readonly edgeLabels?: Labels;
  /** The default is `out`. */
  readonly direction?: Direction;
  /** The maximum number of hops. The default is 1 for a traversal and 15 for a path. */
  readonly maxDepth?: number;
}

export interface TraverseOptions extends PathOptions {
  readonly minDepth?: number;
  /** Filters the nodes that are returned and expanded. */
  readonly whereNode?: Where;
  /** Filters the edges that are followed. */
  readonly whereEdge?: Where;
  readonly limit?: number;
}

export interface EventsOptions {
  /** The event types to deliver, by default all. `Resolved` is always included. */
  readonly types?: readonly EventMessage["type"][];
  /** Delivers only changes to nodes and edges with one of these labels. */
  readonly labels?: Labels;
  /** Includes the node or edge, as of the change, in each `Change`. */
  readonly include?: "entity";
  /** Resumes after this timestamp, taken from a `Resolved` event. */
  readonly since?: string;
}

/**
 * Cluster client, given some or all server addresses:
 * `new Client(["10.0.0.1:8080", "10.0.0.2:8080"])`.
 *
 * Each call goes to a responsive server and is retried on other servers for up to `timeoutMs`.
 * Writes carry an Idempotency-Key, so a retried write is applied only once. Failed calls throw a
 * `KotobaError`.
 */
export class Client {
  readonly #addresses: string | readonly string[];
  #connection: Connection;
  readonly #options: ClientOptions;

  constructor(addresses: string | readonly string[], options: ClientOptions = {}) {
    refuseIgnored(options, "asOf", "database");
    this.#addresses = addresses;
    this.#connection = new Connection([addresses].flat(), options);
    this.#options = options;
  }

  /**
   * The session token: the newest timestamp this client has written or read. A client created with
   * this token, even in another process, never reads older state under `read_your_writes`.
   */
  get session(): string | undefined {
    return this.#connection.session || undefined;
  }

  /**
   * Returns a client with different settings that shares this session and routing state.
   *
   * `client.using({ signal })` can be aborted.
   * `client.using({ asOf: yesterday })` reads a past snapshot.
   */
  using(settings: Settings): Client {
    const { database } = settings as ClientOptions;
    refuseIgnored(settings, "asOf", database === this.#options.database ? "database" : "");
    const other = new Client(this.#addresses, { ...this.#options, ...settings });
    other.#connection = this.#connection;
    return other;
  }

  /**
   * Runs a Cypher statement as one transaction. `$name` refers to a parameter. A statement that
   * writes is applied only once, even if it is retried.
   *
   * The result has all rows. A read beyond `resultBytesMax` throws `Truncated`. `ResultLost` means
   * that a write has committed, but its rows are gone.
   *
   * An invalid statement throws `InvalidRequest`, whose `problem.cypher` gives the position.
   */
  async cypher<Row = Record<string, unknown>>(
    statement: string,
    parameters: Readonly<Record<string, unknown>> = {},
    options: WriteOptions = {},
  ): Promise<Table<Row>> {
    const body = { statement, parameters: { ...parameters }, ...this.#reading };
    const request: Request = {
      ...writing("/v1/cypher", body, options),
      timeoutIn: "body",
      statementTimeout: this.#options.timeoutMs === undefined ? "server" : "client",
      isOpenEnded: true,
      collectedBytesMax: (this.#options.resultBytesMax ?? RESULT_BYTES_MAX) || Infinity,
    };
    const answer = (await this.#ask(request)) as CypherAnswer;
    if (answer.truncated) throw new Truncated(answer.bound); // a retried write on a server of 0.9.0
    return tableOf(answer);
  }

  /**
   * Changes the password of this client's user, and uses the new one from then on.
   *
   * The request is not repeated once it may have been executed, because the old password would
   * then be refused. After `Timeout` or `Unreachable`, either password may be the valid one.
   */
  async changePassword(newPassword: string): Promise<void> {
    const { credentials } = this.#connection;
    if (!credentials || "key" in credentials)
      throw new TypeError("this client has no user and password");
    const body = {
      statement: "ALTER CURRENT USER SET PASSWORD FROM $old TO $new",
      parameters: { old: credentials.password, new: newPassword },
    };
    await this.request("POST", "/v1/cypher", { body });
    this.#connection.credentials = { user: credentials.user, password: newPassword };
  }

  /** Lists the running Cypher transactions: all for an admin, else those of this API key. */
  async runningTransactions(): Promise<RunningTransactions> {
    return (await this.request("GET", "/v1/cypher/transactions")) as RunningTransactions;
  }

  /** Rolls back a running Cypher transaction. Throws `NotFound` if it has ended. */
  async terminateTransaction(id: string): Promise<Termination> {
    const path = `/v1/cypher/transactions/${encodeURIComponent(id)}`;
    return (await this.request("DELETE", path)) as Termination;
  }

  /** Lists the 500 statements with the most time, and the indexes that they lack. */
  async statementStatistics(): Promise<StatementStatistics> {
    return (await this.request("GET", "/v1/cypher/statements")) as StatementStatistics;
  }

  /** Forgets the statements so far: all for an admin, else those of this API key. */
  async resetStatementStatistics(): Promise<StatementsReset> {
    return (await this.request("DELETE", "/v1/cypher/statements")) as StatementsReset;
  }

  /**
   * Returns the best matches in a full-text or vector index, best first: 10 unless `limit` is set.
   *
   * Throws `NotFound` if there is no such index, and `Truncated` if the hits exceed the size limit
   * of a result.
   */
  async search(index: string, { vector, includeVectors, ...search }: Search): Promise<SearchHit[]> {
    const body = {
      index,
      ...search,
      vector: vector && Array.from(vector),
      include_vectors: includeVectors,
      ...this.#reading,
    };
    const { hits, truncated } = (await this.#ask({
      method: "POST",
      path: "/v1/search",
      body,
      isRepeatable: true,
      timeoutIn: "body",
    })) as SearchAnswer;
    if (truncated) throw new Truncated("bytes");
    return hits;
  }

  // Writes

  /** Creates a node. The response contains its `cid`. */
  createNode<Shape>(
    labels: Labels = [],
    properties?: Plain<Shape>,
    options?: WriteOptions,
  ): Promise<OperationAnswer> {
    return this.write(
      { op: "create_node", labels: listOf(labels), properties: plain(properties) },
      options,
    );
  }

  /**
   * Merges `properties` into the node and, if `labels` is given, replaces its labels. A null value
   * removes the property.
   *
   * Throws `PreconditionFailed` if the node's version differs from `ifVersion`.
   */
  updateNode<Shape>(
    node: NodeRef,
    properties?: Plain<Shape>,
    { labels, ifVersion, ...options }: ChangeOptions & { readonly labels?: Labels } = {},
  ): Promise<OperationAnswer> {
    return this.write(
      {
        op: "update_node",
        cid: node,
        properties: plain(properties),
        labels: labels === undefined ? undefined : listOf(labels),
        if_version: ifVersion,
      },
      options,
    );
  }

  /** Deletes a node. Throws `HasEdges` if it has edges, unless `detach` deletes them too. */
  deleteNode(
    node: NodeRef,
    { detach, ifVersion, ...options }: ChangeOptions & { readonly detach?: boolean } = {},
  ): Promise<OperationAnswer> {
    return this.write({ op: "delete_node", cid: node, detach, if_version: ifVersion }, options);
  }

  /**
   * Finds or creates the node with this unique key. Concurrent calls never create duplicates.
   * `properties` and `labels` are always applied, `onCreate` only to a new node, where it
   * overrides `properties`.
   */
  mergeNode<Shape>(
    label: string,
    key: Properties,
    properties?: Plain<Shape>,
    {
      labels = [],
      onCreate,
      ...options
    }: WriteOptions & { readonly labels?: Labels; readonly onCreate?: Properties } = {},
  ): Promise<OperationAnswer> {
    return this.write(
      {
        op: "merge_node",
        label,
        key,
        properties: plain(properties),
        labels: listOf(labels),
        on_create: onCreate,
      },
      options,
    );
  }

  /** Creates an edge between two existing nodes. */
  createEdge<Shape>(
    label: string,
    source: NodeRef,
    target: NodeRef,
    properties?: Plain<Shape>,
    options?: WriteOptions,
  ): Promise<OperationAnswer> {
    return this.write(
      {
        op: "create_edge",
        label,
        source_cid: source,
        target_cid: target,
        properties: plain(properties),
      },
      options,
    );
  }

  /** Updates an edge, like {@link updateNode}. */
  updateEdge<Shape>(
    cid: string,
    properties: Plain<Shape>,
    { source, ifVersion, ...options }: ChangeOptions & EdgeOptions = {},
  ): Promise<OperationAnswer> {
    return this.write(
      {
        op: "update_edge",
        cid,
        properties: plain(properties),
        source_cid: source,
        if_version: ifVersion,
      },
      options,
    );
  }

  /** Deletes an edge and keeps its nodes. */
  deleteEdge(
    cid: string,
    { source, ifVersion, ...options }: ChangeOptions & EdgeOptions = {},
  ): Promise<OperationAnswer> {
    return this.write(
      { op: "delete_edge", cid, source_cid: source, if_version: ifVersion },
      options,
    );
  }

  /**
   * Finds or creates the edge with this label between the two nodes. With a `key` such as `{ role:
   * "author" }`, there can be one edge per key value.
   */
  mergeEdge<Shape>(
    label: string,
    source: NodeRef,
    target: NodeRef,
    properties?: Plain<Shape>,
    { key, ...options }: WriteOptions & { readonly key?: Properties } = {},
  ): Promise<OperationAnswer> {
    return this.write(
      {
        op: "merge_edge",
        label,
        source_cid: source,
        target_cid: target,
        key,
        properties: plain(properties),
      },
      options,
    );
  }

  /** Executes one operation. */
  async write(operation: Operation, options: WriteOptions = {}): Promise<OperationAnswer> {
    const request: Request = {
      ...writing("/v1/operations", operation, options),
      cid: placeOf(operation),
      isForwarded: true,
    };
    return (await this.#ask(request)) as OperationAnswer;
  }

  /**
   * Executes up to 1,000 operations atomically. An operation that creates an entity can set `ref:
   * "a"`. Later operations can then use `"$a"` in place of its CID.
   */
  async transact(
    operations: readonly Operation[],
    options: WriteOptions = {},
  ): Promise<OperationAnswer[]> {
    const answer = await this.#ask(writing("/v1/transactions", { operations }, options));
    return (answer as TransactionAnswer).results;
  }

  /**
   * Executes any number of independent operations in batches. Nothing is sent until you iterate
   * over the result. It yields each operation's response or error in input order. These errors are
   * not thrown.
   *
   * `operations` is consumed lazily, with `atOnce` batches of `batchSize` in flight. The first
   * results arrive once that many batches are in flight or the input ends. If you stop early, the
   * outcome of those batches is unknown. So is the outcome of an operation whose error is a
   * `RetryError`. Batches may execute in any order, so write nodes in one call and their edges in
   * the next. With `atOnce: 1`, an edge can refer to an earlier node by its key.
   */
  writeMany(
    operations: Iterable<Operation> | AsyncIterable<Operation>,
    options: BulkOptions = {},
  ): AsyncGenerator<Outcome, void, undefined> {
    return writeMany(this.#connection, operations, options, this.#patience);
  }

  // Reads

  /** Runs a query in its HTTP API form. Returns a `cursor` and rows typed by the query's `kind`. */
  async query<K extends Kind, R extends Returned = "nodes">(
    query: QueryOf<K, R>,
  ): Promise<Page<RowOf<K, R>>> {
    const body = { query, ...this.#reading };
    return pageOf(
      await this.#ask({
        method: "POST",
        path: "/v1/query",
        body,
        isRepeatable: true,
        timeoutIn: "body",
      }),
    );
  }

  /** Returns a node by CID or unique key. Throws `NotFound`. */
  async getNode(node: NodeRef): Promise<Node> {
    if (typeof node === "string") {
      return (await this.#ask(
        this.#get(`/v1/nodes/${encodeURIComponent(node)}`, {}, node),
      )) as Node;
    }
    const [found] = await this.query({ kind: "get", cids: [node] });
    if (found === undefined) throw nobody(node);
    return found as Node;
  }

  /** Returns an edge by CID. Throws `NotFound`. */
  async getEdge(cid: string, { source }: EdgeOptions = {}): Promise<Edge> {
    const path = `/v1/edges/${encodeURIComponent(cid)}`;
    const hint = source === undefined ? undefined : await this.#cidOf(source);
    return (await this.#ask(this.#get(path, { source_cid: hint }, hint))) as Edge;
  }

  /** Returns up to 10,000 nodes and edges in the order of `cids`, omitting missing ones. */
  async getMany(cids: readonly NodeRef[]): Promise<Entity[]> {
    const found = await this.query({ kind: "get", cids });
    if (found.truncated) throw new Truncated(found.bound);
    return found;
  }

  /** Returns the retained versions of a node, newest first: all, or the newest `limit`. */
  async history(
    node: NodeRef,
    { limit }: { readonly limit?: number } = {},
  ): Promise<Page<Version>> {
    const cid = await this.#cidOf(node);
    const path = `/v1/nodes/${encodeURIComponent(cid)}/history`;
    const ask = async (limit?: number): Promise<Page<Version>> =>
      pageOf(await this.#ask(this.#get(path, { limit }, cid)));
    let page = await ask(limit);
    if (!limit && page.bound === "limit") page = await ask(ROWS_MAX); // a server may allow fewer
    if (page.truncated && page.bound !== "history" && page.length !== limit)
      throw new Truncated(page.bound);
    return page;
  }

  /** Returns the edges of one node, by default the outgoing ones. */
  edges(
    node: NodeRef,
    {
      direction = "out",
      label,
      limit,
    }: { readonly direction?: Direction; readonly label?: string; readonly limit?: number } = {},
  ): Rows<Edge> {
    let cid = "";
    const ask: AskPage<Edge> = async ({ cursor, limit }) => {
      // A key can change owner between pages.
      if (!cid || cursor === null) cid = await this.#cidOf(node);
      const path = `/v1/nodes/${encodeURIComponent(cid)}/edges`;
      const cut = { limit, cursor: cursor ?? undefined };
      return pageOf(await this.#ask(this.#get(path, { direction, label, ...cut })));
    };
    return new Rows(ask, limit);
  }

  /** Finds nodes that have all `labels` and satisfy `where`. */
  findNodes(labels: Labels = [], { where, orderBy, limit }: FindOptions = {}): Found<Node> {
    const named = { labels: listOf(labels), where, order_by: orderOf(orderBy) };
    return new Found(this.#query, { kind: "find_nodes", ...named }, limit);
  }

  /** Finds edges that have `label`, if given, and satisfy `where`. */
  findEdges(label?: string, { where, orderBy, limit }: FindOptions = {}): Found<Edge> {
    const named = { label, where, order_by: orderOf(orderBy) };
    return new Found(this.#query, { kind: "find_edges", ...named }, limit);
  }

  /** Traverses breadth-first from `start` over the nodes and edges that match `options`. */
  traverse(start: NodeRef | readonly NodeRef[], options: TraverseOptions = {}): Traversal {
    const query: Traverse = {
      kind: "traverse",
      start: [start].flat(),
      min_depth: options.minDepth,
      where_node: options.whereNode,
      where_edge: options.whereEdge,
      ...wayOf(options),
    };
    return new Traversal(this.#query, query, options.limit);
  }

  /**
   * Returns the shortest path, or undefined if there is no path. The length of a path is its number
   * of edges, or the sum of the edge property `weight`.
   */
  async shortestPath(
    source: NodeRef,
    target: NodeRef,
    { weight, ...options }: PathOptions & { readonly weight?: string } = {},
  ): Promise<PathRow | undefined> {
    const way = wayOf(options);
    return (await this.query({ kind: "shortest_path", source, target, weight, ...way }))[0];
  }

  /**
   * Subscribes to events from now on, or from `since`, the timestamp of a `Resolved` event.
   *
   * Each `Change` is delivered exactly once and in order, even if the server fails. A `Resolved`
   * event guarantees that all changes up to its timestamp have been delivered. Store that timestamp
   * to resume after a restart. Cluster events can be missed while no server is reachable.
   *
   * Throws `HistoryCollected` if the changes after `since` are no longer retained.
   */
  events({ types, labels, include, since }: EventsOptions = {}): AsyncGenerator<
    EventMessage,
    void,
    undefined
  > {
    const webSocket = this.#options.WebSocket ?? globalThis.WebSocket;
    if (webSocket === undefined) {
      throw new TypeError(
        "this platform has no WebSocket: pass the one of the ws package to Client",
      );
    }
    const chosen = {
      types: types && [...types, "Resolved"].join(","),
      labels: labels && listOf(labels).join(","),
      include,
    };
    return follow(this.#connection, webSocket, chosen, since, this.#patience);
  }

  // Cluster administration

  /** Returns the cluster status as seen by one server. */
  async status(): Promise<ClusterStatus> {
    return (await this.request("GET", "/v1/status")) as ClusterStatus;
  }

  /** Lists the databases that this client may access. */
  async databases(): Promise<readonly Database[]> {
    return ((await this.request("GET", "/v1/databases")) as DatabasesAnswer).databases;
  }

  /** Creates an empty database, by default of one partition. Throws `AlreadyExists`. */
  async createDatabase(
    name: string,
    { partitionCount }: { readonly partitionCount?: number } = {},
  ): Promise<Database> {
    const body = { name, partition_count: partitionCount };
    return (await this.request("POST", "/v1/databases", { body })) as Database;
  }

  /**
   * Creates `name` as a copy of `source`, by default as of now. Throws `AlreadyExists`. Resolves once
   * the clone is accepted. It serves requests when {@link restoring}, on a client of `name`, reports
   * `done`.
   */
  async cloneDatabase(
    source: string,
    name: string,
    { asOf, partitionCount }: { readonly asOf?: string; readonly partitionCount?: number } = {},
  ): Promise<Restore> {
    const body = { name, as_of: asOf, partition_count: partitionCount };
    return (await this.request("POST", `${databasePath(source)}/clone`, { body })) as Restore;
  }

  /**
   * Deletes a database with all its data and history. Throws `NotFound`. The request is not repeated
   * once it may have been executed, because the name may by then belong to a new database.
   */
  async dropDatabase(name: string): Promise<void> {
    await this.#ask({ method: "DELETE", path: databasePath(name), isRepeatable: false });
  }

  /** Lists the indexes and their build progress. */
  async indexes(): Promise<Index[]> {
    return ((await this.request("GET", "/v1/indexes")) as IndexesAnswer).indexes;
  }

  /**
   * Creates an index. It is built in the background without blocking writes, and queries use it
   * once its `state` is `ready`. A `unique` index allows one node per value; see {@link mergeNode}.
   */
  async createIndex(
    label: string,
    properties: string | readonly string[],
    { unique }: { readonly unique?: boolean } = {},
  ): Promise<Index> {
    const named = typeof properties === "string" ? { property: properties } : { properties };
    const body = { label, ...named, unique };
    return (await this.#ask({
      method: "POST",
      path: "/v1/indexes",
      body,
      isRepeatable: true,
    })) as Index;
  }

  /** Drops an index. Queries stop using it, and its entries are deleted in the background. */
  async dropIndex(
    label: string,
    properties: string | readonly string[],
    { unique }: { readonly unique?: boolean } = {},
  ): Promise<void> {
    const names = listOf(properties).map(encodeURIComponent).join(",");
    const path = `/v1/indexes/${encodeURIComponent(label)}/${names}`;
    await this.request("DELETE", path, { parameters: { unique } });
  }

  /**
   * Starts a backup job, which repeats if `everyS` is given. Resolves once the job is accepted. The
   * new backup is the first entry of `backups`, and {@link backupJobs} reports its progress.
   */
  async backUp(
    target: string,
    {
      full,
      everyS,
      fullEveryS,
      share,
      databases,
    }: {
      readonly full?: boolean;
      readonly everyS?: number;
      readonly fullEveryS?: number;
      readonly share?: number;
      /** The databases of this and later backups to the target. `["*"]` means all again. */
      readonly databases?: readonly string[];
    } = {},
  ): Promise<BackupJob> {
    const body = { target, full, every_s: everyS, full_every_s: fullEveryS, share, databases };
    return (await this.request("POST", "/v1/backups", { body })) as BackupJob;
  }

  async backupJobs(): Promise<readonly BackupJob[]> {
    return ((await this.request("GET", "/v1/backups")) as BackupJobsAnswer).jobs;
  }

  async stopBackupJob(id: string): Promise<void> {
    await this.request("DELETE", `/v1/backups/${encodeURIComponent(id)}`);
  }

  /**
   * Restores a backup into an empty cluster. Resolves once the restore is accepted. The cluster
   * serves requests again when {@link restoring} reports `done`.
   *
   * With `sourceDatabase`, or on a client of a database besides `neo4j`, only the client's database
   * is restored. It is created with `partitionCount`, or else must be empty.
   *
   * A cluster without credentials gets the backup's, unless `withoutKeys` is true. As it opens,
   * {@link restoring} then throws `Unauthorized` for a client without them. Any other cluster gets
   * them only with `withKeys`.
   */
  async restore(
    target: string,
    {
      asOf,
      cluster,
      withKeys,
      withoutKeys,
      forgetKeys,
      sourceDatabase,
      partitionCount,
    }: {
      readonly asOf?: string;
      readonly cluster?: string;
      readonly withKeys?: boolean;
      readonly withoutKeys?: boolean;
      readonly forgetKeys?: boolean;
      readonly sourceDatabase?: string;
      readonly partitionCount?: number;
    } = {},
  ): Promise<Restore> {
    const body = {
      target,
      as_of: asOf,
      cluster,
      with_keys: withKeys,
      without_keys: withoutKeys === true ? true : undefined,
      forget_keys: forgetKeys,
      source_database: sourceDatabase,
      partition_count: partitionCount,
    };
    const restore = (await this.request("POST", "/v1/restore", { body })) as Restore;
    if (restore.is_unprotected === true && withoutKeys !== true) {
      const cause = "this server's release opens the restored data to every client";
      await this.request("DELETE", "/v1/restore").catch(() => {
        throw new KotobaError(`${cause}: create a user or key now`);
      });
      throw new KotobaError(`given up, because ${cause}: upgrade it, or create a user first`);
    }
    return restore;
  }

  /** Returns the most recent restore. Throws `NotFound` if there has been none. */
  async restoring(): Promise<Restore> {
    return (await this.request("GET", "/v1/restore")) as Restore;
  }

  /**
   * Calls any other HTTP API endpoint and returns the response body. The response types are
   * exported under their OpenAPI names. A POST is not retried if it may already have been executed.
   * A route of one graph, such as `/v1/indexes`, is that of this client's database.
   */
  request(
    method: "GET" | "POST" | "PUT" | "PATCH" | "DELETE",
    path: string,
    { body, parameters }: { readonly body?: object; readonly parameters?: Parameters } = {},
  ): Promise<unknown> {
    return this.#ask({ method, path, parameters, body, isRepeatable: method !== "POST" });
  }

  // Internals

  readonly #query: Ask = (query) => this.query(query);

  /** Resolves `node` to a CID, because a URL path cannot contain a unique key. */
  async #cidOf(node: NodeRef): Promise<string> {
    return typeof node === "string" ? node : (await this.getNode(node)).cid;
  }

  #ask(request: Request): Promise<unknown> {
    return this.#connection.ask({ ...request, parse: this.#options.parse }, this.#patience);
  }

  get #patience(): Patience {
    const { timeoutMs = TIMEOUT_MS, signal } = this.#options;
    return { timeoutMs, signal };
  }

  get #reading(): Parameters {
    const { consistency, asOf, maxStalenessMs } = this.#options;
    return {
      consistency,
      as_of: asOf instanceof Date ? asOf.toISOString() : asOf,
      max_staleness_ms: maxStalenessMs,
    };
  }

  /** Builds a GET request. Strong reads are routed to the leader of the partition of `cid`. */
  #get(path: string, parameters: Parameters, cid?: string): Request {
    const isStrong = (this.#options.consistency ?? "strong") === "strong";
    return {
      method: "GET",
      path,
      parameters: { ...this.#reading, ...parameters },
      cid: isStrong ? cid : undefined,
      isRepeatable: true,
      timeoutIn: "parameters",
    };
  }
}

function writing(path: string, body: object, options: WriteOptions): Request {
  refuseIgnored(options);
  const { idempotencyKey = newKey() } = options;
  return {
    method: "POST",
    path,
    body,
    idempotencyKey,
    isRepeatable: true,
    timeoutIn: "parameters",
  };
}

/** Throws a `TypeError` if an option selects a database or a time, and is not among the `known`. */
function refuseIgnored(options: object, ...known: string[]): void {
  for (const [name, value] of Object.entries(options)) {
    if (
      value !== undefined &&
      /^(as_?of|(db|database)_?(name)?)$/i.test(name) &&
      !known.includes(name)
    )
      throw new TypeError(`${name} has no effect here; use new Client(…, { database, asOf })`);
  }
}

function plain<Shape>(properties: Plain<Shape> | undefined): Properties | undefined {
  return properties as Properties | undefined;
}

function listOf(names: Labels): string[] {
  return typeof names === "string" ? [names] : [...names];
}

function orderOf(names: Labels = []): OrderBy[] | undefined {
  const order = listOf(names).map((name) => ({
    property: name.replace(/^-/, ""),
    descending: name.startsWith("-"),
  }));
  return order.length ? order : undefined;
}

function wayOf({ edgeLabels, direction, maxDepth }: PathOptions) {
  return {
    edge_labels: edgeLabels === undefined ? undefined : listOf(edgeLabels),
    direction,
    max_depth: maxDepth,
  };
}

function nobody({ label, key }: ByKey): NotFound {
  const detail = `there is no ${label} with ${toJson(key)}`;
  const type = "/problems/not_found";
  return new NotFound({ type, title: "Not found", status: 404, detail, code: "not_found" });
}
