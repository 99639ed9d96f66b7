/** Credentials: an API key, a token, or a user's name and password. */

export interface CredentialOptions {
  /** Sent to the given addresses and to the servers they advertise. */
  readonly apiKey?: string | undefined;
  /** With `password`, an alternative to `apiKey`. Both are sent to the same servers. */
  readonly user?: string | undefined;
  readonly password?: string | undefined;
  /**
   * Returns the current token of an identity provider, as an alternative to the other options. It
   * is called before each request, so it should cache the token and renew it before it expires.
   */
  readonly token?: (() => string | Promise<string>) | undefined;
}

/** As JSON, this is the first message of a WebSocket. */
export type Credentials =
  { readonly key: string } | { readonly user: string; readonly password: string };

/** Throws a `TypeError` if the options contradict each other. */
export function credentialsOf(options: CredentialOptions): Credentials | undefined {
  const { apiKey, user, password, token } = options;
  if (token && (apiKey ?? user ?? password) !== undefined)
    throw new TypeError("give token without apiKey, user and password");
  if (user === undefined && password === undefined)
    return apiKey === undefined ? undefined : { key: apiKey };
  if (user === undefined || password === undefined)
    throw new TypeError("give both user and password");
  if (apiKey !== undefined) throw new TypeError("give apiKey, or user and password, but not both");
  if (user.includes(":")) throw new TypeError("a user's name cannot contain a colon");
  return { user, password };
}

/** Returns the Authorization header. HTTP Basic is in UTF-8 (RFC 7617). */
export function authorizationOf(credentials: Credentials): string {
  if ("key" in credentials) return `Bearer ${credentials.key}`;
  const bytes = new TextEncoder().encode(`${credentials.user}:${credentials.password}`);
  return `Basic ${btoa(Array.from(bytes, (byte) => String.fromCharCode(byte)).join(""))}`;
}
