/**
 * Graph layout by stress minimization: distances on screen approximate distances in the graph.
 *
 * It uses stochastic gradient descent: Zheng, Pawar and Goodman, "Graph Drawing by Stochastic
 * Gradient Descent", 2018. The layout is deterministic.
 */

import { spread } from "./spread.js";

export interface Task {
  /** The number of nodes. */
  readonly count: number;
  /** The node indexes of each edge's two ends, as consecutive pairs. */
  readonly ends: Uint32Array;
  /** The available area, in pixels. */
  readonly width: number;
  readonly height: number;
  /** The x and y of each pinned node, and NaN for nodes to be placed. */
  readonly places?: Float64Array | undefined;
}

const ROUNDS = 30;
/** Node pairs sampled per round. In a large graph, edges are also processed in their own pass. */
const PAIRS_MAX = 150_000;
/** An edge length that leaves room for captions. */
const EDGE_PX = 105;
/** The minimum space per node in a large graph. */
const ROOM_PX = 26;
const EDGE_PX_MAX = 420;
/** The distance between nodes, as a share of what an even grid would give, and its limit. */
const GAP_SHARE = 0.72;
const GAP_PX_MAX = 130;
/** The distance between nodes that are added to an existing layout. */
const ADDED_GAP_PX = 56;
const EPSILON = 0.1;

/** Returns the x and y of each node, centred on the origin. */
export function layOut(task: Task): Float64Array {
  const { count, ends, places } = task;
  const isFixed = Array.from(
    { length: count },
    (_, i) => !Number.isNaN(places?.[2 * i] ?? Number.NaN),
  );
  const isNew = !isFixed.includes(true);
  const random = randomNumbers();
  const found = new Float64Array(2 * count);
  for (let i = 0; i < 2 * count; i += 1) {
    const place = places?.[i] ?? Number.NaN;
    found[i] = Number.isNaN(place) ? random() - 0.5 : place / EDGE_PX;
  }
  const distances = distancesOf(count, ends);
  descend(found, distances, isFixed, random);
  if (!isNew)
    return spread(
      found.map((one) => one * EDGE_PX),
      isFixed,
      ADDED_GAP_PX,
    );
  // Hop counts put the hubs of a dense graph on top of each other, so they are pushed apart.
  const grown = Math.max(1, Math.sqrt((count * ROOM_PX ** 2) / (task.width * task.height)));
  const [width, height] = [task.width * grown, task.height * grown];
  const gap = Math.min(GAP_SHARE * Math.sqrt((width * height) / count), GAP_PX_MAX);
  return spread(fit(found, width, height), isFixed, gap, [width, height]);
}

/** Returns a pseudorandom generator with a fixed seed (mulberry32). */
function randomNumbers(): () => number {
  let state = 7;
  return () => {
    state = (state + 0x6d2b79f5) | 0;
    let mixed = Math.imul(state ^ (state >>> 15), 1 | state);
    mixed = (mixed + Math.imul(mixed ^ (mixed >>> 7), 61 | mixed)) ^ mixed;
    return ((mixed ^ (mixed >>> 14)) >>> 0) / 2 ** 32;
  };
}

/** Computes all-pairs hop counts by BFS. Unreachable pairs get a modest finite distance. */
function distancesOf(count: number, ends: Uint32Array): Uint16Array {
  const next: number[][] = Array.from({ length: count }, () => []);
  for (let i = 0; i < ends.length; i += 2) {
    const [a = 0, b = 0] = ends.subarray(i, i + 2);
    next[a]?.push(b);
    next[b]?.push(a);
  }
  const distances = new Uint16Array(count * count);
  let farthest = 1;
  for (let source = 0; source < count; source += 1) {
    const row = distances.subarray(source * count, (source + 1) * count);
    const queue = [source];
    for (const node of queue) {
      for (const other of next[node] ?? []) {
        if (row[other] || other === source) continue;
        row[other] = (row[node] ?? 0) + 1;
        farthest = Math.max(farthest, row[other] ?? 0);
        queue.push(other);
      }
    }
  }
  const apart = Math.min(Math.max(farthest, 2), 2 + Math.ceil(Math.sqrt(count) / 2));
  return distances.map((one, i) => one || (i % (count + 1) ? apart : 0));
}

/** Equation 5 of the paper, with its step size schedule from the largest distance to the least. */
function descend(
  places: Float64Array,
  distances: Uint16Array,
  isFixed: readonly boolean[],
  random: () => number,
): void {
  const count = isFixed.length;
  const pairs = pairsOf(isFixed);
  const isLarge = pairs.length > PAIRS_MAX;
  const edges = pairs.filter((pair) => isLarge && distances[pair] === 1);
  const farthest = distances.reduce((most, one) => Math.max(most, one), 1);
  const decay = Math.log(farthest ** 2 / EPSILON) / (ROUNDS - 1);

  const adjust = (pair: number, rate: number): void => {
    const a = Math.floor(pair / count);
    const b = pair % count;
    const wanted = distances[pair] ?? 1;
    const x = (places[2 * a] ?? 0) - (places[2 * b] ?? 0);
    const y = (places[2 * a + 1] ?? 0) - (places[2 * b + 1] ?? 0);
    const length = Math.sqrt(x * x + y * y) || 1e-6; // Math.hypot is ten times slower
    const share = isFixed[a] || isFixed[b] ? 1 : 0.5;
    const step = (Math.min(rate / wanted ** 2, 1) * share * (length - wanted)) / length;
    if (!isFixed[a]) move(places, a, -step * x, -step * y);
    if (!isFixed[b]) move(places, b, step * x, step * y);
  };
  for (let round = 0; round < ROUNDS; round += 1) {
    const rate = farthest ** 2 * Math.exp(-decay * round);
    for (const pair of draw(pairs, random)) adjust(pair, rate);
    for (const pair of draw(edges, random)) adjust(pair, rate);
  }
}

/** Returns all node pairs that are not both pinned, each encoded as one number. */
function pairsOf(isFixed: readonly boolean[]): Uint32Array {
  const pairs: number[] = [];
  for (let a = 0; a < isFixed.length; a += 1) {
    for (let b = a + 1; b < isFixed.length; b += 1) {
      if (!isFixed[a] || !isFixed[b]) pairs.push(a * isFixed.length + b);
    }
  }
  return Uint32Array.from(pairs);
}

/** Samples the pairs for one round, in random order. */
function draw(pairs: Uint32Array, random: () => number): Uint32Array {
  const count = Math.min(pairs.length, PAIRS_MAX);
  for (let i = 0; i < count; i += 1) {
    const j = i + Math.floor(random() * (pairs.length - i));
    const other = pairs[j] ?? 0;
    pairs[j] = pairs[i] ?? 0;
    pairs[i] = other;
  }
  return pairs.subarray(0, count);
}

function move(places: Float64Array, node: number, x: number, y: number): void {
  places[2 * node] = (places[2 * node] ?? 0) + x;
  places[2 * node + 1] = (places[2 * node + 1] ?? 0) + y;
}

/** Rotates the layout to match the orientation of the area, and scales it to fill the area. */
function fit(places: Float64Array, width: number, height: number): Float64Array {
  const turned = turn(places, width >= height);
  const [x, y] = [0, 1].map((axis) => rangeOf(turned, axis)) as [Range, Range];
  const scaleOf = ({ size }: Range, room: number): number =>
    size < 1e-3 ? EDGE_PX : Math.min(room / size, EDGE_PX_MAX);
  const scales = [scaleOf(x, width), scaleOf(y, height)] as const;
  // Limit uneven scaling, which would distort the layout.
  const most = 2.5 * Math.min(...scales);
  return turned.map((one, i) => {
    const range = i % 2 ? y : x;
    return (one - range.middle) * Math.min(scales[i % 2] ?? 1, most);
  });
}

interface Range {
  readonly middle: number;
  readonly size: number;
}

function rangeOf(places: Float64Array, axis: number): Range {
  let [least, most] = [Number.POSITIVE_INFINITY, Number.NEGATIVE_INFINITY];
  for (let i = axis; i < places.length; i += 2) {
    least = Math.min(least, places[i] ?? 0);
    most = Math.max(most, places[i] ?? 0);
  }
  return { middle: (least + most) / 2, size: most - least };
}

/** Rotates the layout so that its first principal component is horizontal or vertical. */
function turn(places: Float64Array, isFlat: boolean): Float64Array {
  const count = places.length / 2;
  let [xx, xy, yy, mx, my] = [0, 0, 0, 0, 0];
  for (let i = 0; i < count; i += 1) {
    mx += (places[2 * i] ?? 0) / count;
    my += (places[2 * i + 1] ?? 0) / count;
  }
  for (let i = 0; i < count; i += 1) {
    const x = (places[2 * i] ?? 0) - mx;
    const y = (places[2 * i + 1] ?? 0) - my;
    xx += x * x;
    xy += x * y;
    yy += y * y;
  }
  const angle = 0.5 * Math.atan2(2 * xy, xx - yy) + (isFlat ? 0 : Math.PI / 2);
  const [sin, cos] = [Math.sin(angle), Math.cos(angle)];
  return places.map((one, i) => {
    const [x, y] = i % 2 ? [places[i - 1] ?? 0, one] : [one, places[i + 1] ?? 0];
    return i % 2 ? y * cos - x * sin : x * cos + y * sin;
  });
}
