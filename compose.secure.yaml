# The same cluster with API keys and TLS:
#
#   docker compose -f compose.yaml -f compose.secure.yaml up --detach --wait
#
# Its certificates and its admin's key are made at the first start, and stay in the volume tls.

name: kotoba-secure  # with data of its own, since authentication cannot be turned off again

x-image: &image
  image: ${COMPOSE_PROJECT_NAME}-server
  pull_policy: never

x-node: &node
  depends_on:
    certs: {condition: service_completed_successfully}

x-environment: &environment
  KOTOBA_INSECURE: "false"
  KOTOBA_PEERS: node1:7080,node2:7080,node3:7080
  KOTOBA_PEER_ADDRESS: 0.0.0.0:7080
  KOTOBA_TLS_CA: /tls/ca.crt
  KOTOBA_ADMIN_KEY_FILE: /tls/admin.key
  # For `docker compose exec node1 kotoba`.
  KOTOBA_URL: https://localhost:8080
  KOTOBA_KEY_FILE: /tls/admin.key

services:
  certs:
    <<: *image
    user: root  # nodes, which are not, cannot read the key of the authority
    network_mode: none
    working_dir: /tls
    volumes: ["tls:/tls"]
    entrypoint: [sh, -euc]
    command:
      - |
        umask 077
        test -s admin.key || python -c 'import secrets; print(secrets.token_hex(32))' > admin.key
        for node in node1 node2 node3 node4 node5; do
          test -s $$node.crt || kotoba-cluster certs --out . --node $$node=$$node,localhost,127.0.0.1
        done
        chown kotoba admin.key node*.key
        chmod a+rx . && chmod a+r *.crt

  node1:
    <<: *node
    environment:
      <<: *environment
      KOTOBA_TLS_CERT: /tls/node1.crt
      KOTOBA_TLS_KEY: /tls/node1.key
    volumes: ["tls:/tls:ro"]

  node2:
    <<: *node
    environment:
      <<: *environment
      KOTOBA_TLS_CERT: /tls/node2.crt
      KOTOBA_TLS_KEY: /tls/node2.key
    volumes: ["tls:/tls:ro"]

  node3:
    <<: *node
    environment:
      <<: *environment
      KOTOBA_TLS_CERT: /tls/node3.crt
      KOTOBA_TLS_KEY: /tls/node3.key
    volumes: ["tls:/tls:ro"]

  node4:
    <<: *node
    environment:
      <<: *environment
      KOTOBA_TLS_CERT: /tls/node4.crt
      KOTOBA_TLS_KEY: /tls/node4.key
    volumes: ["tls:/tls:ro"]

  node5:
    <<: *node
    environment:
      <<: *environment
      KOTOBA_TLS_CERT: /tls/node5.crt
      KOTOBA_TLS_KEY: /tls/node5.key
    volumes: ["tls:/tls:ro"]

  # Prometheus has a key of its own, which may read.
  metrics-key:
    <<: *image
    profiles: [monitoring]
    user: root
    working_dir: /tls
    environment:
      KOTOBA_URL: https://node1:8080,https://node2:8080,https://node3:8080
      KOTOBA_TLS_CA: /tls/ca.crt
      KOTOBA_KEY_FILE: /tls/admin.key
    volumes: ["tls:/tls"]
    depends_on:
      node1: {condition: service_healthy}
      node2: {condition: service_healthy}
      node3: {condition: service_healthy}
    entrypoint: [sh, -euc]
    command:
      - |
        test -s metrics.key && exit
        umask 077
        kotoba keys create prometheus --role reader > metrics.new
        chown nobody metrics.new
        mv metrics.new metrics.key

  prometheus:
    command:
      - --config.file=/etc/prometheus/prometheus.secure.yml
      - --storage.tsdb.path=/prometheus
    volumes: ["tls:/tls:ro"]
    depends_on:
      metrics-key: {condition: service_completed_successfully}

volumes:
  tls:
