/** Sign-in page for clusters that require an API key. */

import { apiKey, forgetKey, useKey } from "./client.js";

export function SignIn() {
  const submit = (event: SubmitEvent): void => {
    event.preventDefault();
    const key = new FormData(event.currentTarget as HTMLFormElement).get("key");
    if (typeof key === "string" && key.trim()) useKey(key.trim());
  };
  return (
    <main class="sign-in">
      <form onSubmit={submit}>
        <h1>Enter an API key</h1>
        <p>Any role can read. Writing needs a writer key, and changing the cluster an admin key.</p>
        {apiKey !== undefined && (
          <p class="wrong" role="alert">
            This key is unknown, was revoked, or has expired.
          </p>
        )}
        <input
          name="key"
          type="password"
          required
          autoFocus
          placeholder="API key"
          aria-label="API key"
          autocomplete="off"
        />
        <div class="buttons">
          <button type="submit" class="main">
            Open
          </button>
          <span class="quiet">Kept in this tab only.</span>
        </div>
      </form>
    </main>
  );
}

export function SignOut() {
  if (apiKey === undefined) return null;
  return (
    <button type="button" class="link" onClick={forgetKey}>
      Sign out
    </button>
  );
}
