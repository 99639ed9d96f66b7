/** esbuild bundles the imported stylesheets, which export nothing. */
declare module "*.css" {}
