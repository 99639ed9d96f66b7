/** Constructors of `VECTOR` and `UUID` values. A plain array is a list, and plain text a string. */

import type { Uuid, Vector } from "./schema.js";

export type CoordinateType = Vector["/"]["vector"]["type"];

const ARRAYS = {
  INTEGER8: Int8Array,
  INTEGER16: Int16Array,
  INTEGER32: Int32Array,
  INTEGER64: BigInt64Array,
  FLOAT32: Float32Array,
  FLOAT64: Float64Array,
} as const satisfies Record<CoordinateType, unknown>;

type Coordinates = InstanceType<(typeof ARRAYS)[CoordinateType]>;

/** Builds a `VECTOR`. Without a `type`, that of the typed array is the coordinate type. */
export function vector(coordinates: Coordinates): Vector;
export function vector(coordinates: Iterable<number | bigint>, type: CoordinateType): Vector;
export function vector(coordinates: Iterable<number | bigint>, type?: CoordinateType): Vector {
  const types = Object.keys(ARRAYS) as CoordinateType[];
  type ??= types.find((name) => coordinates instanceof ARRAYS[name]);
  if (type === undefined) throw new TypeError(`give a coordinate type: ${types.join(", ")}`);
  return { "/": { vector: { type, values: [...coordinates] } } };
}

/** Builds a `UUID` from its text, such as that of `crypto.randomUUID()`. */
export function uuid(text: string): Uuid {
  return { "/": { uuid: text } };
}
