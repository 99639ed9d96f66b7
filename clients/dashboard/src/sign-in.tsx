/** Signing in with a provider, a password or an API key, a change of password, signing out. */

import { useSignal } from "@preact/signals";
import { Client, type CredentialOptions, PasswordChangeRequired } from "kotoba-client";
import type { ComponentChildren } from "preact";
import { useEffect, useRef } from "preact/hooks";
import { credentials, signIn, signOut } from "./client.js";
import { refusal } from "./cluster/live.js";
import {
  beginSignIn,
  findProviders,
  finishSignIn,
  oidcUser,
  type Provider,
  storedSession,
} from "./oidc.js";
import { root } from "./root.js";

const PATIENCE_MS = 5_000;

/** The page to which a provider sends the user back. */
export function Callback() {
  const failure = useSignal<string>();
  useEffect(() => {
    finishSignIn((apiKey) => clientOf({ apiKey }).status()).catch(
      (error: Error) => (failure.value = error.message),
    );
  }, []);
  if (failure.value !== undefined) return <SignIn providerFailure={failure.value} />;
  return (
    <main class="sign-in">
      <p role="status">Signing in…</p>
    </main>
  );
}

export function SignIn({ providerFailure }: { providerFailure?: string }) {
  const isExpired = refusal.value instanceof PasswordChangeRequired;
  /** The credentials of a user who must change the password. */
  const expired = useSignal(isExpired ? credentials : undefined);
  const usesKey = useSignal(credentials?.apiKey !== undefined);
  const refused = credentials && !isExpired ? refusal.value?.message : undefined;
  const earlier = useSignal(providerFailure ?? storedSession()?.failure ?? refused);
  const providers = useSignal<readonly Provider[]>([]);
  useEffect(() => {
    findProviders()
      .then((found) => (providers.value = found))
      .catch(() => {}); // submitting the form reports an unreachable server
  }, []);
  if (expired.value) return <NewPassword expired={expired.value} />;

  /** Checks the credentials once, because a page loaded with wrong ones fails several logins. */
  const check = async (given: CredentialOptions): Promise<void> => {
    try {
      await clientOf(given).status();
      signIn(given);
    } catch (error) {
      if (!(error instanceof PasswordChangeRequired)) throw error;
      expired.value = given;
    }
  };
  const toggle = (): void => {
    usesKey.value = !usesKey.value;
    earlier.value = undefined;
  };
  const other = (
    <button type="button" class="link" onClick={toggle}>
      {usesKey.value ? "Use a name and password" : "Use an API key"}
    </button>
  );
  const shared = {
    title: "Sign in",
    action: "Sign in",
    wrong: earlier.value,
    other,
    providers: providers.value,
  };
  return usesKey.value ? (
    <Form key="key" {...shared} onSubmit={(field) => check({ apiKey: field("key").trim() })}>
      <Field label="API key" name="key" autocomplete="off" />
    </Form>
  ) : (
    <Form
      key="user"
      {...shared}
      onSubmit={(field) => check({ user: field("user").trim(), password: field("password") })}
    >
      <label>
        Name
        <input
          name="user"
          required
          autocomplete="username"
          autocapitalize="off"
          spellcheck={false}
        />
      </label>
      <Field label="Password" name="password" autocomplete="current-password" />
    </Form>
  );
}

function NewPassword({ expired }: { expired: CredentialOptions }) {
  const change = async (field: (name: string) => string): Promise<void> => {
    const password = field("password");
    if (password !== field("again")) throw new Error("The passwords differ.");
    await clientOf(expired).changePassword(password);
    signIn({ ...expired, password });
  };
  const cancel = (
    <button type="button" class="link" onClick={signOut}>
      Cancel
    </button>
  );
  return (
    <Form title="Choose a new password" action="Change password" other={cancel} onSubmit={change}>
      <p>
        The password of <b>{expired.user}</b> must be changed before it can be used.
      </p>
      <Field label="New password" name="password" autocomplete="new-password" />
      <Field label="New password again" name="again" autocomplete="new-password" />
    </Form>
  );
}

function clientOf(given: CredentialOptions): Client {
  return new Client(root, { ...given, timeoutMs: PATIENCE_MS });
}

interface FormProps {
  title: string;
  action: string;
  /** The error to show until the form is submitted. */
  wrong?: string | undefined;
  /** The alternative to submitting. */
  other: ComponentChildren;
  providers?: readonly Provider[];
  onSubmit: (field: (name: string) => string) => Promise<void>;
  children: ComponentChildren;
}

function Form({ title, action, wrong, other, providers = [], onSubmit, children }: FormProps) {
  const why = useSignal(wrong);
  const isBusy = useSignal(false);
  const form = useRef<HTMLFormElement>(null);
  useEffect(() => form.current?.querySelector("input")?.focus(), []);
  const attempt = (work: Promise<void>): void => {
    why.value = undefined;
    isBusy.value = true;
    void work
      .catch((error: Error) => (why.value = error.message))
      .finally(() => (isBusy.value = false));
  };
  const submit = (event: SubmitEvent): void => {
    event.preventDefault();
    const fields = new FormData(event.currentTarget as HTMLFormElement);
    attempt(onSubmit((name) => String(fields.get(name))));
  };
  return (
    <main class="sign-in">
      <form ref={form} method="post" onSubmit={submit}>
        <h1>{title}</h1>
        {providers.map((provider) => (
          <button
            key={provider.id}
            type="button"
            class="main provider"
            disabled={isBusy.value}
            onClick={() => attempt(beginSignIn(provider))}
          >
            Continue with {provider.name}
          </button>
        ))}
        {providers.length > 0 && <p class="quiet or">or</p>}
        {children}
        {why.value && (
          <p class="wrong" role="alert">
            {why.value}
          </p>
        )}
        <div class="buttons">
          <button
            type="submit"
            class={providers.length ? undefined : "main"}
            disabled={isBusy.value}
          >
            {action}
          </button>
          {other}
        </div>
        <p class="quiet">Credentials are kept in this tab only.</p>
      </form>
    </main>
  );
}

/** A field for a secret. */
function Field({ label, ...input }: { label: string; name: string; autocomplete: string }) {
  return (
    <label>
      {label}
      <input type="password" required {...input} />
    </label>
  );
}

export function SignOut() {
  if (credentials === undefined) return null;
  const user = credentials.user ?? oidcUser();
  return (
    <>
      {user && (
        <span>
          as <b>{user}</b>
        </span>
      )}
      <button type="button" class="link" onClick={signOut}>
        Sign out
      </button>
    </>
  );
}
