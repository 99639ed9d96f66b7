/** The client that programs see. */

import { type BulkOptions, newKey, type Outcome, writeMany } from "./bulk.js";
import { Connection, type Parameters, type Patience, type Request } from "./connection.js";
import { parameterOf, type Table, tableOf } from "./cypher.js";
import { type KotobaError, NotFound } from "./errors.js";
import { follow, type WebSocketClass } from "./events.js";
import { toJson } from "./json.js";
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
import { type AskPage, Found, Rows, Traversal } from "./rows.js";
import type {
  BackupJob,
  BackupJobsAnswer,
  ClusterStatus,
  Consistency,
  CypherAnswer,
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
  TransactionAnswer,
  Version,
  Where,
} from "./schema.js";

const TIMEOUT_MS = 30_000;

export interface ClientOptions extends Settings {
  /** Goes to the given addresses, and to the nodes that they name as leaders. */
  readonly apiKey?: string;
  /** See {@link Client.session}. */
  readonly session?: string;
  /** In place of the platform's: for a proxy, or a certificate authority of your own. */
  readonly fetch?: typeof fetch;
  /** Told why a call is repeated: for a log. */
  readonly onRetry?: (reason: KotobaError) => void;
  /** In place of the platform's. Node.js 20 has none: give it that of the package `ws`. */
  readonly WebSocket?: WebSocketClass;
}

/** How to read, and how long to wait. See {@link Client.using}. */
export interface Settings {
  /** `strong` (the default), `read_your_writes`, or `eventual`: what a node has at hand. */
  readonly consistency?: Consistency;
  /** A past time: all of the graph is read as it was then. */
  readonly asOf?: Date | string;
  /** How old the answer to an `eventual` read may be. */
  readonly maxStalenessMs?: number;
  /** For how long a call is repeated; 30,000 unless you say otherwise. */
  readonly timeoutMs?: number;
  /** Ends calls: they throw its reason. A write that was on its way may have happened. */
  readonly signal?: AbortSignal;
}

export interface WriteOptions {
  /**
   * One of your own, where this program may end and try again: for an hour the same key gives the first
   * answer, and nothing is written twice.
   */
  readonly idempotencyKey?: string;
}

export interface ChangeOptions extends WriteOptions {
  /** Only if the entity has this version. */
  readonly ifVersion?: string;
}

export interface EdgeOptions {
  /** Where the edge begins, which saves a search. */
  readonly source?: NodeRef;
}

/** One label may stand by itself. */
export type Labels = string | readonly string[];

export interface FindOptions {
  readonly where?: Where;
  /** Properties; `"-age"` is descending. */
  readonly orderBy?: string | readonly string[];
  /** How many rows at most, of all pages together. */
  readonly limit?: number;
}

export interface PathOptions {
  /** Along these edges only. */
  readonly edgeLabels?: Labels;
  /** `out` unless you say otherwise. */
  readonly direction?: Direction;
  /** How many steps at most: 1 of a traversal, 15 of a path. */
  readonly maxDepth?: number;
}

export interface TraverseOptions extends PathOptions {
  readonly minDepth?: number;
  /** Which nodes are returned, and gone on from. */
  readonly whereNode?: Where;
  /** Which edges are followed. */
  readonly whereEdge?: Where;
  readonly limit?: number;
}

export interface EventsOptions {
  /** Without them all. `Resolved` always comes along. */
  readonly types?: readonly EventMessage["type"][];
  /** Only changes of nodes and edges with one of these labels. */
  readonly labels?: Labels;
  /** Each `Change` brings the node or edge along, as it was then. */
  readonly include?: "entity";
  /** The timestamp of a `Resolved`: go on behind it. */
  readonly since?: string;
}

/**
 * A cluster, by the addresses of some of its nodes: `new Client(["10.0.0.1:8080", "10.0.0.2:8080"])`.
 *
 * Each call goes to a node that answers, and is repeated elsewhere when it does not, for up to
 * `timeoutMs`. A write carries an Idempotency-Key, so it happens once, however often it is sent. What a
 * call throws is a `KotobaError`.
 */
export class Client {
  readonly #addresses: string | readonly string[];
  #connection: Connection;
  readonly #options: ClientOptions;

  constructor(addresses: string | readonly string[], options: ClientOptions = {}) {
    this.#addresses = addresses;
    this.#connection = new Connection([addresses].flat(), options);
    this.#options = options;
  }

  /**
   * The time of the newest that this client has written or read. Another client that begins with it, in
   * another process too, reads no older state with `read_your_writes`.
   */
  get session(): string | undefined {
    return this.#connection.session || undefined;
  }

  /**
   * This client with other settings; both share the session and what is known of the nodes.
   *
   * `client.using({ signal })` can be aborted, `client.using({ asOf: yesterday })` reads the graph as it
   * was.
   */
  using(settings: Settings): Client {
    const other = new Client(this.#addresses, { ...this.#options, ...settings });
    other.#connection = this.#connection;
    return other;
  }

  /**
   * Run a statement of Cypher, as one transaction; `$name` in it stands for a parameter. One that writes
   * does so once, however often it is sent. Look at `truncated` where there may be very many rows.
   *
   * A mistake in it is an `InvalidRequest`, whose `problem.cypher` says where.
   */
  async cypher<Row = Record<string, unknown>>(
    statement: string,
    parameters: Readonly<Record<string, unknown>> = {},
    options: WriteOptions = {},
  ): Promise<Table<Row>> {
    const body = { statement, parameters: parameterOf({ ...parameters }), ...this.#reading };
    const request: Request = { ...writing("/v1/cypher", body, options), timeoutIn: "body" };
    return tableOf((await this.#ask(request)) as CypherAnswer);
  }

  // Writing

  /** Make a node of the graph; the answer has its `cid`. */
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
   * Merge `properties` with those that are there; null removes one. `labels` replace.
   *
   * Throws `PreconditionFailed` if the node has another version than `ifVersion`.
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

  /** Throws `HasEdges` if the node has some, unless they shall go with it: `detach`. */
  deleteNode(
    node: NodeRef,
    { detach, ifVersion, ...options }: ChangeOptions & { readonly detach?: boolean } = {},
  ): Promise<OperationAnswer> {
    return this.write({ op: "delete_node", cid: node, detach, if_version: ifVersion }, options);
  }

  /**
   * Find the node with this unique key, or make it; however many do so at once, there is one. Either way
   * it gets `properties` and `labels`, and `onCreate` only when it is made.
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

  /** Make an edge between two nodes, which must exist. */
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

  /** As {@link updateNode}. */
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

  /** Delete an edge; its nodes stay. */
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
   * Find the edge of this label between the two nodes, or make it. With a `key`, as
   * `{ role: "author" }`, there may be one for each value.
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

  /** Execute one operation. */
  async write(operation: Operation, options: WriteOptions = {}): Promise<OperationAnswer> {
    const request: Request = {
      ...writing("/v1/operations", operation, options),
      cid: placeOf(operation),
      isForwarded: true,
    };
    return (await this.#ask(request)) as OperationAnswer;
  }

  /**
   * Execute up to 1,000 operations together or not at all. One that makes something may have a `ref`
   * `"a"`, and those after it say `"$a"` where a CID is meant.
   */
  async transact(
    operations: readonly Operation[],
    options: WriteOptions = {},
  ): Promise<OperationAnswer[]> {
    const answer = await this.#ask(writing("/v1/transactions", { operations }, options));
    return (answer as TransactionAnswer).results;
  }

  /**
   * Execute any number of operations, each for itself. Nothing happens before you iterate over what
   * comes: for each operation, in order, its answer or its error, which is not thrown.
   *
   * `operations` are taken as they are needed: `atOnce` batches of `batchSize` are on their way, and the
   * first answers come when so many are, or there are no more. Who stops early does not know what became
   * of those; nor is it known of an operation whose error is a `RetryError`. Batches may be executed in any
   * order, so write nodes in one call and their edges in the next. With `atOnce: 1` an edge may name by its
   * key what comes before it.
   */
  writeMany(
    operations: Iterable<Operation> | AsyncIterable<Operation>,
    options: BulkOptions = {},
  ): AsyncGenerator<Outcome, void, undefined> {
    return writeMany(this.#connection, operations, options, this.#patience);
  }

  // Reading

  /** Any query as the HTTP API has it: its rows, whose type its `kind` decides, and its `cursor`. */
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

  /** Throws `NotFound`. */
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

  /** Throws `NotFound`. */
  async getEdge(cid: string, { source }: EdgeOptions = {}): Promise<Edge> {
    const path = `/v1/edges/${encodeURIComponent(cid)}`;
    const hint = source === undefined ? undefined : await this.#cidOf(source);
    return (await this.#ask(this.#get(path, { source_cid: hint }, hint))) as Edge;
  }

  /** Up to 10,000 nodes and edges in the order of `cids`, without those that do not exist. */
  getMany(cids: readonly NodeRef[]): Promise<Entity[]> {
    return this.query({ kind: "get", cids });
  }

  /** The versions of a node, newest first, for as long as they are kept. */
  async history(node: NodeRef, { limit = 100 } = {}): Promise<Page<Version>> {
    const cid = await this.#cidOf(node);
    const path = `/v1/nodes/${encodeURIComponent(cid)}/history`;
    return pageOf(await this.#ask(this.#get(path, { limit }, cid)));
  }

  /** The edges of one node: those that begin there, unless `direction` says otherwise. */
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
      // A key may pass on between two pages.
      if (!cid || cursor === null) cid = await this.#cidOf(node);
      const path = `/v1/nodes/${encodeURIComponent(cid)}/edges`;
      const cut = { limit, cursor: cursor ?? undefined };
      return pageOf(await this.#ask(this.#get(path, { direction, label, ...cut })));
    };
    return new Rows(ask, limit);
  }

  /** Nodes that have all of `labels` and satisfy `where`. */
  findNodes(labels: Labels = [], { where, orderBy, limit }: FindOptions = {}): Found<Node> {
    const named = { labels: listOf(labels), where, order_by: orderOf(orderBy) };
    return new Found(this.#query, { kind: "find_nodes", ...named }, limit);
  }

  /** Edges that have the `label`, or any, and satisfy `where`. */
  findEdges(label?: string, { where, orderBy, limit }: FindOptions = {}): Found<Edge> {
    const named = { label, where, order_by: orderOf(orderBy) };
    return new Found(this.#query, { kind: "find_edges", ...named }, limit);
  }

  /** Walk from `start`, breadth first, through the nodes and along the edges that satisfy `options`. */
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
   * The path with the fewest edges, or the smallest sum of their property `weight`; undefined where there
   * is none.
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
   * What happens from now on, or since the timestamp of a `Resolved`.
   *
   * Each `Change` comes once and in order, whatever becomes of the node that tells it, and goes before
   * the `Resolved` that says: up to this time nothing is missing. Keep its timestamp, and go on there
   * after a restart. All other events, of what happens in the cluster, may be missed while no node
   * answers.
   *
   * Throws `HistoryCollected` if changes since then are not kept any more.
   */
  events({ types, labels, include, since }: EventsOptions = {}): AsyncGenerator<
    EventMessage,
    void,
    undefined
  > {
    const webSocket = this.#options.WebSocket ?? globalThis.WebSocket;
    if (webSocket === undefined) {
      throw new TypeError("this platform has no WebSocket: give the Client that of the package ws");
    }
    const chosen = {
      types: types && [...types, "Resolved"].join(","),
      labels: labels && listOf(labels).join(","),
      include,
    };
    return follow(this.#connection, webSocket, chosen, since, this.#patience);
  }

  // The cluster

  /** The cluster as one of its nodes sees it. */
  async status(): Promise<ClusterStatus> {
    return (await this.request("GET", "/v1/status")) as ClusterStatus;
  }

  /** The declared indexes, and how far they are. */
  async indexes(): Promise<Index[]> {
    return ((await this.request("GET", "/v1/indexes")) as IndexesAnswer).indexes;
  }

  /**
   * Declare an index, which is built while writes go on. Until its `state` is `ready` queries do without.
   * With `unique` there is one node for each value: see {@link mergeNode}.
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

  /** No query uses it any more; its entries go in the background. */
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
   * Lets the cluster write a backup, and with `everyS` again and again. Resolves when that is decided: it
   * is the first of `backups`, and {@link backupJobs} says how far it is.
   */
  async backUp(
    target: string,
    {
      full,
      everyS,
      fullEveryS,
      share,
    }: {
      readonly full?: boolean;
      readonly everyS?: number;
      readonly fullEveryS?: number;
      readonly share?: number;
    } = {},
  ): Promise<BackupJob> {
    const body = { target, full, every_s: everyS, full_every_s: fullEveryS, share };
    return (await this.request("POST", "/v1/backups", { body })) as BackupJob;
  }

  async backupJobs(): Promise<readonly BackupJob[]> {
    return ((await this.request("GET", "/v1/backups")) as BackupJobsAnswer).jobs;
  }

  async stopBackupJob(id: string): Promise<void> {
    await this.request("DELETE", `/v1/backups/${encodeURIComponent(id)}`);
  }

  /**
   * Gives a cluster without data the graph of a backup. Resolves when that is decided; it answers again
   * when {@link restoring} says `done`.
   */
  async restore(
    target: string,
    {
      asOf,
      cluster,
      withKeys,
      forgetKeys,
    }: {
      readonly asOf?: string;
      readonly cluster?: string;
      readonly withKeys?: boolean;
      readonly forgetKeys?: boolean;
    } = {},
  ): Promise<Restore> {
    const body = { target, as_of: asOf, cluster, with_keys: withKeys, forget_keys: forgetKeys };
    return (await this.request("POST", "/v1/restore", { body })) as Restore;
  }

  /** The last restore. Throws NotFound where there never was one. */
  async restoring(): Promise<Restore> {
    return (await this.request("GET", "/v1/restore")) as Restore;
  }

  /**
   * Anything else of the HTTP API: what it answers. Its types are exported by the names that its document
   * has. A POST is not repeated where it may have been executed.
   */
  request(
    method: "GET" | "POST" | "PUT" | "PATCH" | "DELETE",
    path: string,
    { body, parameters }: { readonly body?: object; readonly parameters?: Parameters } = {},
  ): Promise<unknown> {
    return this.#ask({ method, path, parameters, body, isRepeatable: method !== "POST" });
  }

  // How

  readonly #query: Ask = (query) => this.query(query);

  /** For a path, where no key can stand. */
  async #cidOf(node: NodeRef): Promise<string> {
    return typeof node === "string" ? node : (await this.getNode(node)).cid;
  }

  #ask(request: Request): Promise<unknown> {
    return this.#connection.ask(request, this.#patience);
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

  /** `cid`: whose leader is asked, unless any node would do. */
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

function writing(path: string, body: object, { idempotencyKey = newKey() }: WriteOptions): Request {
  return {
    method: "POST",
    path,
    body,
    idempotencyKey,
    isRepeatable: true,
    timeoutIn: "parameters",
  };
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
