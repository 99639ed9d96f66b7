/** Licence notices of the npm packages that a bundle contains, taken from those packages. */

import { readFile, readdir } from "node:fs/promises";

const PACKAGE_FOLDER = /^.*node_modules\/(@[^/]+\/)?[^/]+/;
const NOTICE_FILE = /^(licen[cs]e|copying|notice)(-\w+)?(\.md|\.txt)?$/i;

/**
 * Returns the notices for esbuild's description of a build. Fails if a package has none.
 * @param {import("esbuild").Metafile} metafile
 * @returns {Promise<string>}
 */
export async function noticesOf(metafile) {
  const sources = Object.values(metafile.outputs).flatMap((output) => Object.keys(output.inputs));
  const folders = new Set(sources.flatMap((source) => PACKAGE_FOLDER.exec(source)?.[0] ?? []));
  const notices = await Promise.all([...folders].sort().map(noticeOf));
  const heading = "Kotoba's dashboard contains these packages, each under its own licence.";
  return `${[heading, ...notices].join(`\n\n${"=".repeat(80)}\n`)}\n`;
}

/**
 * @param {string} folder
 * @returns {Promise<string>}
 */
async function noticeOf(folder) {
  const { name, version, license } = JSON.parse(await readFile(`${folder}/package.json`, "utf8"));
  const files = (await readdir(folder)).filter((file) => NOTICE_FILE.test(file)).sort();
  if (files.length === 0) throw new Error(`${name} is bundled, but has no licence file`);
  const texts = await Promise.all(files.map((file) => readFile(`${folder}/${file}`, "utf8")));
  return [`${name} ${version} (${license})`, ...texts.map((text) => text.trimEnd())].join("\n\n");
}
