/** Builds the dashboard into the directory that servers serve it from: `npm run build`. */

import { build } from "esbuild";
import { cp, mkdir, rm } from "node:fs/promises";

const folder = "../../app/kotoba_server/gateway/page";
await rm(folder, { recursive: true, force: true });
await mkdir(folder, { recursive: true });
await build({
  entryPoints: { main: "src/main.tsx", layout: "src/picture/layout.worker.ts" },
  outdir: folder,
  bundle: true,
  minify: true,
  format: "esm",
  target: "es2022",
  logLevel: "warning",
});
await cp("src/icon.svg", `${folder}/icon.svg`);
// Copied last, so that its presence means that the build is complete.
await cp("src/index.html", `${folder}/index.html`);
