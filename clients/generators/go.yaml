# Configuration for openapi-generator.
generatorName: go
packageName: kotoba
additionalProperties:
  withGoMod: false
  enumClassPrefix: true
nameMappings:
  /: value # the key of bytes and links
globalProperties:
  apiDocs: false
  modelDocs: false
  apiTests: false
  modelTests: false
