/**
 * Single sign-on: OpenID Connect's authorization code flow with PKCE, renewal and sign-out.
 *
 * A token is renewed when a request needs it, because timers stop in a sleeping tab. The session is
 * read from the tab's storage each time, so a page that Back restores cannot outlive a sign-out.
 */

import { Unauthorized } from "kotoba-client";
import { errorOfStatus } from "kotoba-client/problems";
import {
  ErrorResponse,
  OidcClient,
  type RefreshState,
  type SigninResponse,
  WebStorageStateStore,
} from "oidc-client-ts";
import { root } from "./root.js";

const SESSION = "kotoba.oidc";
const TIMEOUT_S = 5;
/** The share of a token's lifetime after which it is renewed. */
const RENEWAL_POINT = 0.75;
const RETRY_MS = 5_000;
/** Assumed if the provider does not state a token's lifetime. */
const LIFETIME_S = 300;

/** An entry of `auth_config.oidc_providers` in the server's discovery document. */
export interface Provider {
  readonly id: string;
  readonly name: string;
  /** Empty without discovery. Both endpoints are then present. */
  readonly well_known_discovery_uri: string;
  readonly auth_endpoint?: string;
  readonly token_endpoint?: string;
  readonly params: Readonly<Record<string, string>>;
  readonly auth_params?: Readonly<Record<string, string>>;
  readonly token_params?: Readonly<Record<string, string>>;
  readonly config?: Readonly<Record<string, string>>;
}

interface Session {
  readonly provider: Provider;
  readonly token: string;
  readonly grant: RefreshState;
  /** Both are on this machine's clock, which may differ from the provider's. */
  readonly renewAt: number;
  readonly expiresAt: number;
  /** The reason why the last renewal failed. */
  readonly failure?: string;
}

export function storedSession(): Session | undefined {
  return JSON.parse(sessionStorage.getItem(SESSION) ?? "null") ?? undefined;
}

/** Returns the name of the user who signed in through a provider, if there is one. */
export function oidcUser(): string | undefined {
  const session = storedSession();
  if (!session) return undefined;
  const { profile } = session.grant;
  const claim = session.provider.config?.principal ?? "preferred_username";
  return String(profile[claim] ?? profile.email ?? profile.sub);
}

/** Returns the providers that have a client for browsers. */
export async function findProviders(): Promise<Provider[]> {
  const headers = { Accept: "application/json" };
  // The page has the same URL, and must not be replaced in the cache.
  const response = await fetch(root, { headers, cache: "no-store" });
  if (!response.ok) return []; // without providers, the document needs credentials
  const providers: Provider[] = (await response.json()).auth_config?.oidc_providers ?? [];
  return providers.filter(({ params }) => params.client_id);
}

function oidcClient(provider: Provider): OidcClient {
  const { id, auth_endpoint, token_endpoint, token_params = {} } = provider;
  const params = { ...provider.params, ...provider.auth_params };
  const { client_id = "", scope = "profile", response_type, redirect_uri, ...extra } = params;
  const { client_secret } = token_params;
  const metadataUrl = provider.well_known_discovery_uri;
  const endpoints = {
    ...(auth_endpoint && { authorization_endpoint: auth_endpoint }),
    ...(token_endpoint && { token_endpoint }),
  };
  return new OidcClient({
    authority: metadataUrl || id,
    ...(metadataUrl ? { metadataUrl, metadataSeed: endpoints } : { metadata: endpoints }),
    client_id,
    ...(client_secret && { client_secret }), // a revocation needs it too
    scope: [...new Set(["openid", ...scope.split(" ")])].join(" "),
    extraQueryParams: extra,
    extraTokenParams: token_params,
    // A URI for each provider prevents mix-up attacks, which send a code to the wrong one.
    redirect_uri: `${root}?idp_id=${encodeURIComponent(id)}`,
    post_logout_redirect_uri: root,
    stateStore: new WebStorageStateStore({ store: sessionStorage }),
    requestTimeoutInSeconds: TIMEOUT_S,
  });
}

/** Leaves for the provider's login page. */
export async function beginSignIn(provider: Provider): Promise<void> {
  if (!isSecureContext) throw new Error("Single sign-on needs HTTPS, except on localhost.");
  const request = await oidcClient(provider)
    .createSigninRequest({ state: location.href, nonce: crypto.randomUUID() })
    .catch(explain(provider));
  location.assign(request.url);
}

/** Returns true if a provider has redirected the browser to this page. */
export function isCallback(): boolean {
  return new URLSearchParams(location.search).has("idp_id");
}

/** Redeems the code. If `check` accepts the token, loads the page on which the sign-in began. */
export async function finishSignIn(check: (token: string) => Promise<unknown>): Promise<void> {
  const callback = new URL(location.href);
  history.replaceState(null, "", root); // a code works only once
  const providers = await findProviders();
  const provider = providers.find(({ id }) => id === callback.searchParams.get("idp_id"));
  if (!provider) throw new Error("This server does not offer that identity provider.");
  const client = oidcClient(provider);
  const { state } = await client.readSigninResponseState(callback.href).catch(() => {
    throw new Error("This sign-in did not begin in this tab, or has already ended. Try again.");
  });
  history.replaceState(null, "", String(state.data));
  const response = await client.processSigninResponse(callback.href).catch(explain(provider));
  const session = sessionOf(provider, response);
  await check(session.token).catch((error: Error) => {
    if (!(error instanceof Unauthorized)) throw error;
    throw new Error(`The database refused the token from ${provider.name}. ${error.message}`);
  });
  sessionStorage.clear(); // discard data from the previous user or key
  sessionStorage.setItem(SESSION, JSON.stringify(session));
  location.reload();
}

function sessionOf(provider: Provider, response: SigninResponse, refreshToken = ""): Session {
  const { access_token, id_token = "", profile, session_state } = response;
  const usesIdToken = provider.config?.token_type_authentication === "id_token";
  const lifetimeS = usesIdToken ? profile.exp - profile.iat : (response.expires_in ?? LIFETIME_S);
  const refresh_token = response.refresh_token ?? refreshToken; // not every provider rotates it
  return {
    provider,
    token: usesIdToken ? id_token : access_token,
    grant: { refresh_token, id_token, profile, session_state },
    renewAt: Date.now() + lifetimeS * 1_000 * RENEWAL_POINT,
    expiresAt: Date.now() + lifetimeS * 1_000,
  };
}

/** Shared by concurrent requests, because a provider may accept each refresh token only once. */
let renewal: Promise<void> | undefined;

/** Returns the token for a request. If it cannot be renewed, the server decides when it ends. */
export async function currentToken(): Promise<string> {
  const session = storedSession();
  if (session && Date.now() >= session.renewAt) {
    renewal ??= renew(session).finally(() => (renewal = undefined));
    if (Date.now() >= session.expiresAt) await renewal;
  }
  const token = storedSession()?.token;
  if (token === undefined) throw errorOfStatus(401, "You have signed out.");
  return token;
}

async function renew(session: Session): Promise<void> {
  const { provider, grant, expiresAt } = session;
  let next: Session;
  try {
    if (!grant.refresh_token) throw new Error("no refresh token was issued");
    next = sessionOf(provider, await refresh(session), grant.refresh_token);
  } catch (error) {
    const failure = `Your session could not be renewed. ${reasonOf(provider, error)}`;
    next = { ...session, failure, renewAt: Math.min(Date.now() + RETRY_MS, expiresAt) };
  }
  // The user may have signed out meanwhile.
  if (storedSession()?.token === session.token)
    sessionStorage.setItem(SESSION, JSON.stringify(next));
}

/**
 * Redeems the refresh token. Entra ID needs the scope again. A provider that granted only a part of
 * it refuses that (RFC 6749, section 6), and gets a second request without one.
 */
async function refresh({ provider, grant }: Session): Promise<SigninResponse> {
  const client = oidcClient(provider);
  const { scope, extraTokenParams } = client.settings;
  const redeem = (state: RefreshState) =>
    client.useRefreshToken({ state, extraTokenParams, timeoutInSeconds: TIMEOUT_S });
  return redeem({ ...grant, scope }).catch((error: unknown) => {
    if (!(error instanceof ErrorResponse)) throw error;
    return redeem(grant);
  });
}

/** Revokes the refresh token and leaves for the logout page, if the provider offers these. */
export async function endSession(session: Session): Promise<void> {
  const client = oidcClient(session.provider);
  const { refresh_token, id_token } = session.grant;
  const { client_id } = client.settings;
  // Cognito reads only client_id and logout_uri, which is its name for post_logout_redirect_uri.
  const extraQueryParams = { logout_uri: root, ...client.settings.extraQueryParams };
  const [logout] = await Promise.allSettled([
    client.createSignoutRequest({ id_token_hint: id_token, client_id, extraQueryParams }),
    refresh_token && client.revokeToken(refresh_token, "refresh_token"),
  ]);
  if (logout.status === "fulfilled") location.replace(logout.value.url);
  else location.reload();
}

function explain(provider: Provider): (cause: unknown) => never {
  return (cause) => {
    throw new Error(reasonOf(provider, cause), { cause });
  };
}

function reasonOf({ name }: Provider, error: unknown): string {
  if (error instanceof ErrorResponse) return `${name} refused: ${error.message}`;
  // A browser does not tell a network failure from a missing CORS header.
  if (error instanceof TypeError)
    return `${name} cannot be reached, or does not allow requests from ${location.origin}.`;
  return `${name}: ${error instanceof Error ? error.message : String(error)}`;
}
