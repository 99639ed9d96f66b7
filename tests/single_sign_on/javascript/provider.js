// An OpenID provider on loopback, which ../provider.py starts. The first line of standard input has
// its settings, and it ends with that input. It has its own pages, since the library's load web fonts.

import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { createInterface } from "node:readline";
import Provider from "oidc-provider";

const input = createInterface({ input: process.stdin }).on("close", () => process.exit());
const [line] = await once(input, "line");
const { id, port, audience, secret, groups, keys, lifetimeS, lagS } = JSON.parse(line);

const now = Date.now;
Date.now = () => now() - lagS * 1_000;

const DAY_S = 86_400;
const HOSTS = ["127.0.0.1", "localhost"];
const claimsOf = (name) => ({ preferred_username: name, groups: groups[name] });

function show(context, body) {
  context.body = `<!doctype html><html lang="en"><title>Trial provider</title>${body}</html>`;
}

const browsers = {
  client_id: audience,
  application_type: "native", // which may redirect to any port of loopback
  token_endpoint_auth_method: "none", // which makes PKCE mandatory
  grant_types: ["authorization_code", "refresh_token"],
  redirect_uris: HOSTS.flatMap((host) => [
    `http://${host}/?idp_id=${id}`,
    `http://${host}/browser/?idp_id=${id}&auth_flow_step=redirect_uri`,
  ]),
  post_logout_redirect_uris: HOSTS.map((host) => `http://${host}/`),
};
// Like Google's clients, it needs its secret even in a browser.
const web = {
  ...browsers,
  client_id: "web",
  client_secret: secret,
  token_endpoint_auth_method: "client_secret_post",
};
const programs = Object.keys(groups).map((name) => ({
  client_id: name,
  client_secret: secret,
  grant_types: ["client_credentials"],
  response_types: [],
}));

const provider = new Provider(`http://127.0.0.1:${port}`, {
  clients: [browsers, web, ...programs],
  jwks: { keys },
  cookies: { keys: [randomUUID()] },
  claims: { openid: ["sub"], profile: ["preferred_username", "groups"] },
  findAccount: (_, sub) => ({ accountId: sub, claims: () => ({ sub, ...claimsOf(sub) }) }),
  extraTokenClaims: (_, token) => claimsOf(token.accountId ?? token.clientId),
  issueRefreshToken: () => true,
  clientBasedCORS: (_, origin) => HOSTS.includes(URL.parse(origin)?.hostname),
  renderError: (context, error) => (context.body = error),
  ttl: {
    ...{ AccessToken: lifetimeS, ClientCredentials: lifetimeS, IdToken: lifetimeS },
    ...{ Grant: DAY_S, Interaction: DAY_S, RefreshToken: DAY_S, Session: DAY_S },
  },
  features: {
    clientCredentials: { enabled: true },
    devInteractions: { enabled: false },
    revocation: { enabled: true },
    resourceIndicators: {
      defaultResource: () => `urn:${audience}`,
      useGrantedResource: () => true,
      getResourceServerInfo: () => ({ audience, scope: "", accessTokenFormat: "jwt" }),
    },
    rpInitiatedLogout: {
      logoutSource: (context, form) =>
        show(
          context,
          `${form}<button form="op.logoutForm" name="logout" value="yes">Log out</button>`,
        ),
      postLogoutSuccessSource: (context) => show(context, "Logged out."),
    },
  },
});

// The login page: a button for each account, and no password.
provider.use(async (context, next) => {
  if (!context.path.startsWith("/interaction/")) return next();
  const { req, res, query } = context;
  const { params, session } = await provider.interactionDetails(req, res);
  const accountId = session?.accountId ?? query.account;
  if (accountId === undefined) {
    const names = [...Object.keys(groups), "Cancel"];
    const buttons = names.map((name) => `<input type="submit" name="account" value="${name}">`);
    return show(context, `<h1>Choose an account</h1><form>${buttons.join(" ")}</form>`);
  }
  let result = { error: "access_denied", error_description: "the login was cancelled" };
  if (Object.hasOwn(groups, accountId)) {
    const grant = new provider.Grant({ accountId, clientId: params.client_id });
    grant.addOIDCScope(params.scope);
    result = { login: { accountId }, consent: { grantId: await grant.save() } };
  }
  context.redirect(await provider.interactionResult(req, res, result));
});

provider.on("server_error", (_, error) => console.error(error));
console.info = console.error; // standard output has only the next line
provider.listen(port, "127.0.0.1", () => console.log("ready"));
