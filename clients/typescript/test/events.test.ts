import assert from "node:assert/strict";
import { test } from "node:test";
import { Client, type EventMessage, HistoryCollected, Unauthorized } from "kotoba-client";
import { cluster, refused } from "./cluster.js";

type Line = string | { readonly closed: number };

/** Each is one connection: changes are small letters, a `Resolved` is its timestamp. */
function webSockets(...connections: Line[][]) {
  const urls: URL[] = [];
  const sent: string[] = [];
  class Fake {
    onopen: ((event: never) => void) | null = null;
    onmessage: ((event: never) => void) | null = null;
    onclose: ((event: never) => void) | null = null;
    onerror: ((event: never) => void) | null = null;

    constructor(url: string) {
      const lines = connections[urls.length] ?? [];
      urls.push(new URL(url));
      setTimeout(() => this.#speak(lines));
    }

    #speak(lines: Line[]): void {
      this.onopen?.({} as never);
      for (const line of lines) {
        if (typeof line === "object") this.onclose?.({ code: line.closed, reason: "" } as never);
        else this.onmessage?.({ data: JSON.stringify(eventOf(line)) } as never);
      }
    }

    send(text: string): void {
      sent.push(text);
    }

    close(): void {}
  }
  return { WebSocket: Fake, fetch: cluster(refused).fetch, urls, sent };
}

function eventOf(line: string): object {
  return /\d/.test(line) ? { type: "Resolved", timestamp: line } : { type: "Change", cid: line };
}

async function take(events: AsyncIterable<EventMessage>, last: string): Promise<string[]> {
  const came: string[] = [];
  for await (const event of events) {
    came.push(
      event.type === "Change" ? event.cid : event.type === "Resolved" ? event.timestamp : "",
    );
    if (came.at(-1) === last) break;
  }
  return came;
}

test("a stream that breaks goes on behind the last Resolved", async () => {
  const { urls, ...options } = webSockets(
    ["1", "a", "2", "b", "c", { closed: 1006 }],
    ["2", "b", { closed: 1001 }],
    ["2", "b", "c", "d", "3"],
  );
  const events = new Client(["a:1", "b:1"], options).events({
    types: ["Change"],
    labels: "Person",
  });
  assert.deepEqual(await take(events, "3"), ["1", "a", "2", "2", "2", "b", "c", "d", "3"]);
  assert.deepEqual(
    urls.map(({ searchParams }) => searchParams.get("since")),
    [null, "2", "2"],
  );
  assert.equal(urls[0]?.searchParams.get("types"), "Change,Resolved");
  assert.equal(urls[0]?.searchParams.get("labels"), "Person");
  assert.notEqual(urls[1]?.host, urls[0]?.host);
});

test("who reads slowly is not given more than he can take, and misses nothing", async () => {
  const many = Array.from({ length: 12_000 }, () => "a");
  const { urls, ...options } = webSockets(["1", ...many, "2", "b", "3"], ["2", "b", "3"]);
  const came = await take(new Client("a:1", options).events(), "3");
  assert.deepEqual([came.length, urls.length], [12_000 + 5, 2]);
  assert.equal(came.filter((cid) => cid === "b").length, 1);
});

test("the API key is the first message, and no part of the URL", async () => {
  const { urls, sent, ...options } = webSockets(["1"]);
  await take(new Client("a:1", { ...options, apiKey: "secret" }).events({ since: "0" }), "1");
  assert.deepEqual(sent, ['{"key":"secret"}']);
  assert.equal(urls[0]?.href, "ws://a:1/v1/events?since=0");
});

test("a password is the first message of every connection, and no part of the URL", async () => {
  const { urls, sent, ...options } = webSockets(["1", { closed: 1006 }], ["2"]);
  const client = new Client(["a:1", "b:1"], { ...options, user: "ada", password: "secret" });
  await take(client.events(), "2");
  assert.deepEqual(sent, Array(2).fill('{"user":"ada","password":"secret"}'));
  assert.doesNotMatch(urls.join(), /secret/);
});

test("a stream resumes with a renewed token, and ends without one", async () => {
  const { urls, sent, ...options } = webSockets(["1", { closed: 4401 }], ["2", { closed: 4401 }]);
  const client = new Client("a:1", { ...options, token: () => (sent.length ? "new" : "old") });
  await assert.rejects(take(client.events(), ""), Unauthorized);
  assert.deepEqual(sent, ['{"key":"old"}', '{"key":"new"}']);
  assert.equal(urls[1]?.searchParams.get("since"), "1");
});

test("events are those of the client's database", async () => {
  const { urls, ...options } = webSockets(["1"]);
  await take(new Client("a:1", { ...options, database: "shop" }).events({ since: "0" }), "1");
  assert.equal(urls[0]?.href, "ws://a:1/v1/databases/shop/events?since=0");
});

test("what is not kept any more is said", async () => {
  const events = new Client("a:1", webSockets([{ closed: 4410 }])).events({ since: "1" });
  await assert.rejects(take(events, ""), HistoryCollected);
});

test("an AbortSignal ends a stream that is silent", async () => {
  const signal = AbortSignal.timeout(50);
  const events = new Client("a:1", webSockets([])).using({ signal }).events();
  await assert.rejects(take(events, ""), { name: "TimeoutError" });
});
