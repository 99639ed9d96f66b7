# A cluster on this machine, to try and to develop against. docs/containers.md has more.
#
#   docker compose up --detach --wait                          three nodes
#   docker compose --profile five up --detach --wait           five; also later, while clients go on
#   docker compose --profile monitoring up --detach --wait     and Prometheus, and Grafana
#
# Their ports are open to this machine alone, for they are insecure: no API keys, no TLS. Both come
# with a second file: compose.secure.yaml

x-node: &node
  build: .
  image: kotoba-db-cluster
  init: true  # a node that is told to stop before it can hear it ends all the same
  restart: unless-stopped
  stop_grace_period: 15s  # leaderships are handed over in a second or two
  read_only: true  # but for its data
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]

x-environment: &environment
  KOTOBA_PEERS: node1:8080,node2:8080,node3:8080
  # For the drivers of Neo4j: neo4j://127.0.0.1:7687 on this machine, bolt://node1 in a container.
  KOTOBA_BOLT_ADDRESS: 0.0.0.0:7687
  # A container's port is reached from others; without this a node would not start.
  KOTOBA_INSECURE: "true"
  # Nobody outside can follow a redirect to the name of a container.
  KOTOBA_FORWARD: "true"
  # What stands here is known to everybody. Write one of your own into the file .env:
  #   KOTOBA_CLUSTER_SECRET=...
  KOTOBA_CLUSTER_SECRET: ${KOTOBA_CLUSTER_SECRET:-known-to-everybody}

services:
  node1:
    <<: *node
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

  # These two are not among the peers: they join the three.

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
      # Whoever reaches this port may look, and nobody may change anything.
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
