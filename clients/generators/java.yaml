# Configuration for openapi-generator.
generatorName: java
library: native # the JDK's HTTP client, with Jackson
invokerPackage: kotoba
apiPackage: kotoba.api
modelPackage: kotoba.model
additionalProperties:
  openApiNullable: false
  useJakartaEe: true
  supportUrlQuery: false
  failOnUnknownProperties: true # row types are distinguished by their fields
  hideGenerationTimestamp: true
nameMappings:
  /: value # the key of bytes and links
schemaMappings:
  JsonValue: Object
globalProperties:
  apiDocs: false
  modelDocs: false
  apiTests: false
  modelTests: false
