/** Quoting of names and strings, for statements that are built from the graph's data. */

/** Quotes a label, type, property or parameter name, if necessary. */
export function quoted(name: string): string {
  return /^[\p{L}_][\p{L}\d_]*$/u.test(name) ? name : `\`${name.replaceAll("`", "``")}\``;
}

export function unquoted(name: string): string {
  return name.startsWith("`") ? name.replace(/^`|`$/g, "").replaceAll("``", "`") : name;
}

export function literal(value: string | number): string {
  if (typeof value === "number") return String(value);
  return `'${value.replace(/['\\]/g, "\\$&").replaceAll("\n", "\\n").replaceAll("\r", "\\r")}'`;
}
