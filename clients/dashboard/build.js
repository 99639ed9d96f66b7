/** Builds the dashboard into the directory that servers serve it from: `npm run build`. */

import { build } from "esbuild";
import { cp, mkdir, rm, writeFile } from "node:fs/promises";
import { noticesOf } from "./notices.js";

const folder = "../../app/kotoba_server/gateway/page";
await rm(folder, { recursive: true, force: true });
await mkdir(folder, { recursive: true });
const banner = "/*! The licences of the bundled packages are in licenses.txt, beside this file. */";
const { metafile } = await build({
  entryPoints: { main: "src/main.tsx", layout: "src/picture/layout.worker.ts" },
  outdir: folder,
  bundle: true,
  minify: true,
  format: "esm",
  target: "es2024",
  logLevel: "warning",
  banner: { js: banner, css: banner },
  metafile: true,
});
await writeFile(`${folder}/licenses.txt`, await noticesOf(metafile));
// `npm run bom` makes the bill of materials from it.
await writeFile("node_modules/.metafile.json", JSON.stringify(metafile));
await cp("src/icon.svg", `${folder}/icon.svg`);
// Copied last, so that its presence means that the build is complete.
await cp("src/index.html", `${folder}/index.html`);
