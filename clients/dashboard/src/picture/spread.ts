/** Overlap removal: pushes nodes apart until each has room for its caption. */

const ROUNDS = 60;
/** Fewer rounds are run if all of them would compare more pairs than this. */
const COMPARISONS_MAX = 30_000_000;

/**
 * Moves the nodes that are not pinned until they are about `gap` apart. They stay within `bounds`,
 * a width and a height centred on the origin.
 */
export function spread(
  places: Float64Array,
  isPinned: readonly boolean[],
  gap: number,
  bounds: readonly [number, number] = [Infinity, Infinity],
): Float64Array {
  const count = isPinned.length;
  const push = (node: number, axis: 0 | 1, by: number): void => {
    if (isPinned[node]) return;
    const limit = bounds[axis] / 2;
    places[2 * node + axis] = Math.max(
      -limit,
      Math.min((places[2 * node + axis] ?? 0) + by, limit),
    );
  };
  const rounds = Math.min(ROUNDS, (2 * COMPARISONS_MAX) / count ** 2);
  for (let round = 0; round < rounds; round += 1) {
    for (let a = 0; a < count; a += 1) {
      for (let b = a + 1; b < count; b += 1) {
        const x = (places[2 * a] ?? 0) - (places[2 * b] ?? 0) || 1e-3;
        const y = (places[2 * a + 1] ?? 0) - (places[2 * b + 1] ?? 0);
        if (x * x + y * y >= gap * gap) continue;
        const step = (gap / Math.sqrt(x * x + y * y) - 1) / 3;
        push(a, 0, step * x);
        push(a, 1, step * y);
        push(b, 0, -step * x);
        push(b, 1, -step * y);
      }
    }
  }
  return places;
}
