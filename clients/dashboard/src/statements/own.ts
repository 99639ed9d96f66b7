/** Marks the statements that the dashboard sends for itself, in a way that a fingerprint keeps. */

/** An item for their `RETURN`. A comment would not do: a fingerprint has none. */
export const OWN = "null AS kotobaDashboard";

export function isOwn({ statement }: { readonly statement: string }): boolean {
  return statement.includes(OWN);
}
