/** Caption placement: beside nodes and along edges, without overlaps. */

/** A node to caption. All values are in screen pixels. */
export interface Captioned {
  readonly x: number;
  readonly y: number;
  readonly radius: number;
  readonly width: number;
  /** A hub's caption may cover other nodes, because its neighbours leave it no room. */
  readonly isHub: boolean;
}

export interface Point {
  readonly x: number;
  readonly y: number;
}

/** An edge. */
export type Line = readonly [Point, Point];

export interface Room {
  readonly width: number;
  readonly height: number;
}

/** A direction. -1, 0 and 1 mean left, centre and right for x; above, middle and below for y. */
export interface Side {
  readonly x: -1 | 0 | 1;
  readonly y: -1 | 0 | 1;
}

interface Box {
  readonly left: number;
  readonly top: number;
  readonly right: number;
  readonly bottom: number;
}

export const GAP = 5;
const HEIGHT = 15;
/** Horizontal padding of a caption. */
const SPACE = 3;
/** Candidate positions. Below and above are the most readable. */
const SIDES: readonly (Side & { readonly cost: number })[] = [
  { x: 0, y: 1, cost: 0 },
  { x: 0, y: -1, cost: 0.2 },
  { x: 1, y: 0, cost: 0.4 },
  { x: -1, y: 0, cost: 0.4 },
  { x: 1, y: 1, cost: 0.8 },
  { x: -1, y: 1, cost: 0.8 },
  { x: 1, y: -1, cost: 0.9 },
  { x: -1, y: -1, cost: 0.9 },
];
const CELL = 80;
/** Half the height of an edge's caption. */
const EDGE_REACH = 5;

/** Hands out the free space of the canvas. Captions must be placed in order of importance. */
export class CaptionSpace {
  readonly #taken = new Grid();
  /** What not even the caption of a hub may cover: hubs, and the captions of nodes. */
  readonly #reserved = new Grid();
  readonly #room: Room;

  constructor(nodes: readonly Captioned[], room: Room) {
    this.#room = room;
    for (const node of nodes) {
      this.#taken.add(squareAt(node, node.radius));
      if (node.isHub) this.#reserved.add(squareAt(node, node.radius));
    }
  }

  /** Returns the free side of a node that the fewest `lines` cross, or undefined if none is free. */
  beside(node: Captioned, lines: readonly Line[]): Side | undefined {
    const sides = SIDES.map((side) => ({ side, box: boxOf(node, side) }));
    let free = sides.filter(({ box }) => this.#isFree(box));
    if (!free.length && node.isHub)
      free = sides.filter(({ box }) => this.#isFree(box, this.#reserved));
    const [best] = free
      .map(({ side, box }) => ({ side, box, cost: side.cost + costOf(box, lines) }))
      .sort((a, b) => a.cost - b.cost);
    if (!best) return undefined;
    this.#taken.add(best.box);
    this.#reserved.add(best.box);
    return best.side;
  }

  /** Takes the space for a caption that is centred at `middle` and parallel to an edge, if free. */
  along([from, to]: Line, middle: Point, width: number): boolean {
    const angle = Math.atan2(to.y - from.y, to.x - from.x);
    const boxes: Box[] = [];
    for (let at = -width / 2; at < width / 2 + EDGE_REACH; at += 2 * EDGE_REACH) {
      const centre = { x: middle.x + at * Math.cos(angle), y: middle.y + at * Math.sin(angle) };
      boxes.push(squareAt(centre, EDGE_REACH));
    }
    if (!boxes.every((box) => this.#isFree(box))) return false;
    for (const box of boxes) this.#taken.add(box);
    return true;
  }

  #isFree(box: Box, obstacles = this.#taken): boolean {
    const { width, height } = this.#room;
    const isInside = box.left >= 0 && box.right <= width && box.top >= 0 && box.bottom <= height;
    return isInside && !obstacles.overlaps(box);
  }
}

function squareAt({ x, y }: Point, reach: number): Box {
  return { left: x - reach, right: x + reach, top: y - reach, bottom: y + reach };
}

function boxOf({ x, y, radius, width }: Captioned, side: Side): Box {
  // Diagonal captions can sit closer because the node is round.
  const reach = side.x && side.y ? radius * 0.5 : radius + GAP;
  const middle = {
    x: x + side.x * (reach + width / 2),
    y: y + side.y * (radius + (side.x ? 2 : GAP) + HEIGHT / 2),
  };
  return {
    left: middle.x - width / 2 - SPACE,
    right: middle.x + width / 2 + SPACE,
    top: middle.y - HEIGHT / 2,
    bottom: middle.y + HEIGHT / 2,
  };
}

/** Counts the edges that cross the box. */
function costOf(box: Box, lines: readonly Line[]): number {
  return lines.filter(([from, to]) => crosses(box, from, to)).length;
}

/** Tests whether a line segment crosses a box (Liang-Barsky clipping). */
function crosses(box: Box, from: Point, to: Point): boolean {
  const [dx, dy] = [to.x - from.x, to.y - from.y];
  let [enters, leaves] = [0, 1];
  for (const [step, room] of [
    [-dx, from.x - box.left],
    [dx, box.right - from.x],
    [-dy, from.y - box.top],
    [dy, box.bottom - from.y],
  ] as const) {
    if (!step && room < 0) return false;
    if (step < 0) enters = Math.max(enters, room / step);
    if (step > 0) leaves = Math.min(leaves, room / step);
  }
  return enters < leaves;
}

/** A spatial hash of boxes, for overlap tests. */
class Grid {
  readonly #cells = new Map<string, Box[]>();

  add(box: Box): void {
    for (const cell of cellsOf(box)) {
      const boxes = this.#cells.get(cell);
      if (boxes) boxes.push(box);
      else this.#cells.set(cell, [box]);
    }
  }

  overlaps(box: Box): boolean {
    return cellsOf(box).some((cell) =>
      this.#cells
        .get(cell)
        ?.some(
          (other) =>
            other.left < box.right &&
            box.left < other.right &&
            other.top < box.bottom &&
            box.top < other.bottom,
        ),
    );
  }
}

function cellsOf({ left, top, right, bottom }: Box): string[] {
  const cells: string[] = [];
  for (let x = Math.floor(left / CELL); x <= right / CELL; x += 1) {
    for (let y = Math.floor(top / CELL); y <= bottom / CELL; y += 1) cells.push(`${x},${y}`);
  }
  return cells;
}
