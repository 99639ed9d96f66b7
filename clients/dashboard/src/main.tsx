/** Dashboard entry point: renders the application and starts the background watchers. */

import { Forbidden, KotobaError } from "kotoba-client";
import { render } from "preact";
import { watchChanges } from "./activity/changes.js";
import { watchLatency } from "./activity/latency.js";
import { App } from "./app.js";
import { findRole, isRefusal, watchCluster } from "./cluster/live.js";
import { watchUsage } from "./cluster/usage.js";
import { watchDatabases } from "./databases.js";
import { countAll } from "./graph/contents.js";
import { watchSelection } from "./graph/details.js";
import { findSample } from "./graph/sample.js";
import { countUsed } from "./graph/used-contents.js";
import { isCallback } from "./oidc.js";
import { keepOpeningView } from "./query/opening.js";
import { editorDatabase } from "./query/state.js";
import { Callback } from "./sign-in.js";
import "uplot/dist/uPlot.min.css";
import "./style.css";

/** Retry interval for the initial load, until the cluster responds. */
const AGAIN_MS = 1_000;

if (isCallback()) render(<Callback />, document.body);
else start();

function start(): void {
  render(<App />, document.body);
  watchCluster();
  watchDatabases();
  watchSelection();
  watchLatency();
  watchUsage();
  editorDatabase.subscribe(() => void countUsed());
  void watchChanges();
  void findRole();
  void loadContents();
}

async function loadContents(): Promise<void> {
  try {
    await countAll();
    void findSample();
    await keepOpeningView();
  } catch (error) {
    if (isRefusal(error)) return;
    // A missing privilege is shown as a complaint. Retries would only fill the audit log.
    if (!(error instanceof KotobaError) || error instanceof Forbidden) throw error;
    setTimeout(() => void loadContents(), AGAIN_MS);
  }
}
