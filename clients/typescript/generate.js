/**
 * Generates `src/schema.ts`, the request and response types of the HTTP API, from the OpenAPI
 * document: `node generate.js ../../openapi/openapi.json src/schema.ts`.
 *
 * openapi-typescript builds the types with the compiler API of TypeScript 5, and accepts no newer
 * version. The dashboard checks the client's sources with TypeScript 7.
 */

import { readFileSync, writeFileSync } from "node:fs";
import { resolve } from "node:path";
import { pathToFileURL } from "node:url";

import openapiTS, { astToString, COMMENT_HEADER } from "openapi-typescript";
import ts from "typescript";

const [document, output] = process.argv.slice(2);

const number = ts.factory.createKeywordTypeNode(ts.SyntaxKind.NumberKeyword);
const bigint = ts.factory.createKeywordTypeNode(ts.SyntaxKind.BigIntKeyword);

/**
 * Maps property values that JSON has no type for to the types that `src/json.ts` produces. All
 * other integers are counts and stay below 2^53.
 */
function inJavaScript(schema, { path }) {
  const isValue = /\/(Scalar|JsonValue|Coordinate)\b/.test(path);
  if (isValue && schema.format === "int64") return ts.factory.createUnionTypeNode([number, bigint]);
  if (path === "#/components/schemas/Bytes") {
    return ts.factory.createTypeReferenceNode("Uint8Array");
  }
  return path === "#/components/schemas/NonFinite" ? number : undefined;
}

const types = await openapiTS(JSON.parse(readFileSync(document, "utf8")), {
  cwd: pathToFileURL(resolve(document)),
  defaultNonNullable: false,
  rootTypes: true,
  rootTypesNoSchemaPrefix: true,
  rootTypesKeepCasing: true,
  transform: inJavaScript,
});
writeFileSync(output, COMMENT_HEADER + astToString(types));
