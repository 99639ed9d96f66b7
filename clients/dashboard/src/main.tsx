/** Dashboard entry point: renders the application and starts the background watchers. */

import { KotobaError, Unauthorized } from "kotoba-client";
import { render } from "preact";
import { App } from "./app.js";
import { findRole, watchCluster } from "./cluster/live.js";
import { countAll } from "./graph/contents.js";
import { watchSelection } from "./graph/details.js";
import { beginByItself } from "./graph/questions.js";
import { findSample } from "./graph/sample.js";
import { watchChanges } from "./now/changes.js";
import { watchLatency } from "./now/latency.js";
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
void lookInside();

async function lookInside(): Promise<void> {
  try {
    await countAll();
    void findSample();
    await beginByItself();
  } catch (error) {
    if (!(error instanceof KotobaError)) throw error;
    if (!(error instanceof Unauthorized)) setTimeout(() => void lookInside(), AGAIN_MS);
  }
}
