// Writes until the driver has renewed its token, and prints the number of writes.
// The token manager is told no expiry time, so only the server's error can cause the renewal.

import { setTimeout as sleep } from "node:timers/promises";
import neo4j from "neo4j-driver";

const [url, tokenEndpoint, login] = process.argv.slice(2);
let tokens = 0;

async function tokenProvider() {
  const response = await fetch(tokenEndpoint, {
    method: "POST",
    headers: { Authorization: `Basic ${btoa(login)}` },
    body: new URLSearchParams({ grant_type: "client_credentials" }),
  });
  tokens += 1;
  return { token: neo4j.auth.bearer((await response.json()).access_token) };
}

const driver = neo4j.driver(url, neo4j.authTokenManagers.bearer({ tokenProvider }));
let writes = 0;
for (; tokens < 2; writes += 1) {
  await driver.executeQuery("CREATE (:FromJavaScript)");
  await sleep(200);
}
await driver.close();
console.log(writes);
