# Local cluster for evaluation and development. See docs/operate/docker.md.
#
#   docker compose up --detach --wait                          three servers
#   docker compose --profile five up --detach --wait           five; also expands a running cluster
#   docker compose --profile monitoring up --detach --wait     adds Prometheus and Grafana
#
# Ports are published on loopback only, because the servers run without API keys or TLS.
# To enable both, add compose.secure.yaml.

x-node: &node
  image: ${COMPOSE_PROJECT_NAME}-server  # node1 builds it for all
  pull_policy: never
  init: true  # lets a server stop even before it has installed its signal handlers
  restart: unless-stopped
  stop_grace_period: 45s  # for requests in flight; an idle server stops at once
  read_only: true  # except for the data volume
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]

x-environment: &environment
  KOTOBA_PEERS: node1:8080,node2:8080,node3:8080
  # For Neo4j drivers: neo4j://127.0.0.1:7687 from the host, neo4j://node1 from a container.
  KOTOBA_BOLT_ADDRESS: 0.0.0.0:7687
  # Containers cannot reach the advertised addresses, which are those of the host.
  KOTOBA_BOLT_ROUTING: internal
  # Up to five servers share the machine. The .env file can set another share, or bytes.
  KOTOBA_MEMORY_BYTES_MAX: ${KOTOBA_MEMORY_BYTES_MAX:-20%}
  # Other containers can reach the port, so a server would refuse to start without this.
  KOTOBA_INSECURE: "true"
  # Clients on the host cannot follow a redirect to a container name.
  KOTOBA_FORWARD: "true"
  # Without this, the cluster generates a secret. Once it has a password, a new server needs it.
  KOTOBA_CLUSTER_SECRET: "${KOTOBA_CLUSTER_SECRET:-}"
  # KOTOBA_AUTH=name/password in the .env file gives the cluster its first administrator.
  KOTOBA_AUTH: ${KOTOBA_AUTH:-none}

services:
  node1:
    <<: *node
    build: .
    environment:
      <<: *environment
      KOTOBA_NODE_ID: node1
      KOTOBA_ADVERTISE: node1:8080
      KOTOBA_BOLT_ADVERTISE: 127.0.0.1:7687
    ports: ["127.0.0.1:8080:8080", "127.0.0.1:7687:7687"]
    volumes: ["node1:/data"]

  node2:
    <<: *node
    environment:
      <<: *environment
      KOTOBA_NODE_ID: node2
      KOTOBA_ADVERTISE: node2:8080
      KOTOBA_BOLT_ADVERTISE: 127.0.0.1:7688
    ports: ["127.0.0.1:8081:8080", "127.0.0.1:7688:7687"]
    volumes: ["node2:/data"]

  node3:
    <<: *node
    environment:
      <<: *environment
      KOTOBA_NODE_ID: node3
      KOTOBA_ADVERTISE: node3:8080
      KOTOBA_BOLT_ADVERTISE: 127.0.0.1:7689
    ports: ["127.0.0.1:8082:8080", "127.0.0.1:7689:7687"]
    volumes: ["node3:/data"]

  # These two servers are not in KOTOBA_PEERS. They join the existing cluster.

  node4:
    <<: *node
    profiles: [five]
    environment:
      <<: *environment
      KOTOBA_NODE_ID: node4
      KOTOBA_ADVERTISE: node4:8080
      KOTOBA_BOLT_ADVERTISE: 127.0.0.1:7690
    ports: ["127.0.0.1:8083:8080", "127.0.0.1:7690:7687"]
    volumes: ["node4:/data"]

  node5:
    <<: *node
    profiles: [five]
    environment:
      <<: *environment
      KOTOBA_NODE_ID: node5
      KOTOBA_ADVERTISE: node5:8080
      KOTOBA_BOLT_ADVERTISE: 127.0.0.1:7691
    ports: ["127.0.0.1:8084:8080", "127.0.0.1:7691:7687"]
    volumes: ["node5:/data"]

  prometheus:
    image: prom/prometheus:v3.5.0
    profiles: [monitoring]
    restart: unless-stopped
    ports: ["127.0.0.1:9090:9090"]
    volumes: ["./monitoring:/etc/prometheus:ro", "prometheus:/prometheus"]

  grafana:
    image: grafana/grafana:12.1.1
    profiles: [monitoring]
    restart: unless-stopped
    environment:
      # Anonymous read-only access. Login is disabled.
      GF_AUTH_ANONYMOUS_ENABLED: "true"
      GF_AUTH_BASIC_ENABLED: "false"
      GF_AUTH_DISABLE_LOGIN_FORM: "true"
      GF_DASHBOARDS_DEFAULT_HOME_DASHBOARD_PATH: /etc/grafana/provisioning/dashboards/kotoba.json
      GF_ANALYTICS_REPORTING_ENABLED: "false"
      GF_ANALYTICS_CHECK_FOR_UPDATES: "false"
    ports: ["127.0.0.1:3000:3000"]
    volumes: ["./monitoring/grafana:/etc/grafana/provisioning:ro"]

volumes:
  node1:
  node2:
  node3:
  node4:
  node5:
  prometheus:
