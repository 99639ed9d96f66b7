/** Dashboard entry point: renders the application and starts the background watchers. */

import { KotobaError } from "kotoba-client";
import { render } from "preact";
import { watchChanges } from "./activity/changes.js";
import { watchLatency } from "./activity/latency.js";
import { App } from "./app.js";
import { findRole, isRefusal, watchCluster } from "./cluster/live.js";
import { countAll } from "./graph/contents.js";
import { watchSelection } from "./graph/details.js";
import { findSample } from "./graph/sample.js";
import { keepOpeningView } from "./query/opening.js";
import "uplot/dist/uPlot.min.css";
import "./style.css";

/** Retry interval for the initial load, until the cluster responds. */
const AGAIN_MS = 1_000;

render(<App />, document.body);
watchCluster();
watchSelection();
watchLatency();
void watchChanges();
void findRole();
void loadContents();

async function loadContents(): Promise<void> {
  try {
    await countAll();
    void findSample();
    await keepOpeningView();
  } catch (error) {
    if (!(error instanceof KotobaError)) throw error;
    if (!isRefusal(error)) setTimeout(() => void loadContents(), AGAIN_MS);
  }
}
