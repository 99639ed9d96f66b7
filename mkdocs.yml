# Zensical builds the manual as a site with search: make docs. A dead link or anchor fails the build.
site_name: Kotoba
docs_dir: build/manual # docs/assemble.py fills it
use_directory_urls: false # so that image paths in HTML work both here and in the repository

theme:
  font: false # no requests to other hosts
  features: [navigation.sections, search.highlight, content.code.copy]

markdown_extensions:
  - pymdownx.highlight
  - pymdownx.superfences
  - toc:
      permalink: true

nav:
  - index.md
  - Start:
      - start/quickstart.md
      - start/tutorial.md
      - start/data-model.md
      - start/neo4j.md
  - Use:
      - use/import-export.md
      - use/csv.md
      - use/file-formats.md
      - use/export.md
      - use/load-csv.md
      - use/cypher.md
      - use/transactions.md
      - use/time-travel.md
      - use/indexes.md
      - use/expiry.md
      - use/slow-queries.md
      - use/cypher-functions.md
      - use/procedures.md
      - use/plugins.md
      - use/administration.md
      - use/search.md
      - use/full-text.md
      - use/algorithms.md
      - use/gds.md
      - use/drivers.md
      - use/clients.md
      - Python client: use/python-client.md
      - TypeScript client: use/typescript-client.md
      - use/databases.md
      - use/dashboard.md
      - use/folders.md
      - use/retrieval.md
      - use/embedding.md
  - Operate:
      - operate/checklist.md
      - operate/deployment.md
      - operate/docker.md
      - operate/kubernetes.md
      - operate/kubernetes-clients.md
      - operate/kubernetes-data.md
      - operate/cluster.md
      - operate/upgrades.md
      - operate/older-releases.md
      - operate/backup.md
      - operate/restore.md
      - operate/clones.md
      - operate/disaster-recovery.md
      - operate/damage.md
      - operate/standby.md
      - operate/security.md
      - operate/users.md
      - operate/privileges.md
      - operate/read-privileges.md
      - operate/write-privileges.md
      - operate/aliases.md
      - operate/single-sign-on.md
      - operate/identity-providers.md
      - operate/tls.md
      - operate/query-log.md
      - operate/monitoring.md
  - Reference:
      - reference/http-api.md
      - reference/http-json.md
      - reference/http-cluster.md
      - reference/http-neo4j.md
      - reference/cli.md
      - configuration.md
      - reference/limits.md
      - reference/consistency.md
      - reference/locks.md
      - reference/import.md
      - reference/export.md
      - reference/bolt.md
      - reference/cypher.md
      - reference/procedures.md
      - reference/plans.md
      - reference/search.md
      - reference/algorithms.md
      - reference/plugins.md
      - reference/embedding.md
      - reference/administration.md
      - reference/privileges.md
      - reference/security.md
      - reference/single-sign-on.md
      - reference/query-log.md
      - reference/recovery.md
      - reference/memory.md
      - reference/monitoring.md
      - reference/chart.md
      - reference/benchmarks.md
      - reference/neo4j-features.md
      - reference/neo4j-differences.md
      - reference/libraries.md
      - reference/glossary.md
      - reference/changelog.md
      - Security policy: reference/security-policy.md
  - Internals:
      - internals/architecture.md
      - internals/storage.md
      - internals/replication.md
      - internals/transactions.md
      - internals/concurrency.md
      - internals/reads.md
      - internals/query-engine.md
      - internals/column-cache.md
      - internals/search.md
      - internals/membership.md
      - internals/databases.md
      - internals/jobs.md
      - internals/formats.md
      - internals/testing.md
      - internals/rust-crate.md
