# The recommended setup: three nodes that form and repair a cluster by themselves, and act as one
# server. From the root of the repository:
#
#   docker build -t shoal .
#   export SHOAL_CLUSTER_SECRET=$(openssl rand -hex 32) SHOAL_PASSWORD=$(openssl rand -hex 16)
#   export COMPOSE_FILE=node/packaging/container/compose.recommended.yaml
#   docker compose up -d
#   REDISCLI_AUTH=$SHOAL_PASSWORD redis-cli -p 6380 set user:1 Alice
#   docker compose exec founder-1 shoal doctor
#
# Keep both variables, for example in a .env file, and use no quote or backslash in them. Clients in
# containers on this network connect to shoal-nodes:6380 with the password. Clients on the host use
# port 6380, 6381 or 6382, each of which leads to one node. SHOAL_MEMORY sets the memory of a node.
#
# Further nodes are spares until you ask for more shards:
#
#   export COMPOSE_PROFILES=more    # keep this variable too
#   docker compose up -d
#   echo cluster-autopilot-shards 3 | docker compose exec -T founder-1 shoal apply - 6379 --partial --yes
#
# Each node is a service with a named volume, which survives `docker compose down`. For a further
# node, copy a service and its volume. Before you remove one, retire it with `shoal drain`.
name: shoal-recommended

x-node: &node
  image: shoal
  restart: unless-stopped
  stop_grace_period: 60s
  # The recommended file takes its memory budget from this limit.
  mem_limit: ${SHOAL_MEMORY:-1g}
  # The shared alias resolves to all nodes, whereas each founder's name resolves to one.
  networks: {shoal: {aliases: [shoal-nodes]}}
  environment:
    SHOAL_CLUSTER_SECRET: ${SHOAL_CLUSTER_SECRET:?set it to at least 16 random characters}
    SHOAL_PASSWORD: ${SHOAL_PASSWORD:?set it to the password for clients}
  healthcheck: {test: [CMD, shoal, ping, --cluster], interval: 5s, timeout: 3s, start_period: 60s}
  # The options are read from standard input, so that the secrets are in no command line.
  command:
    - sh
    - -c
    - |
      exec shoal - <<END
      include /usr/share/shoal/recommended.conf
      requirepass "$$SHOAL_PASSWORD"
      cluster-announce-hostname $$(hostname)
      cluster-name shoal
      cluster-auth-secret "$$SHOAL_CLUSTER_SECRET"
      cluster-seeds shoal-nodes
      cluster-founders founder-1 founder-2 founder-3
      END

services:
  founder-1: {<<: *node, hostname: founder-1, ports: ["127.0.0.1:6380:6380"], volumes: ["founder-1:/data"]}
  founder-2: {<<: *node, hostname: founder-2, ports: ["127.0.0.1:6381:6380"], volumes: ["founder-2:/data"]}
  founder-3: {<<: *node, hostname: founder-3, ports: ["127.0.0.1:6382:6380"], volumes: ["founder-3:/data"]}
  node-1: {<<: *node, hostname: node-1, volumes: ["node-1:/data"], profiles: [more]}
  node-2: {<<: *node, hostname: node-2, volumes: ["node-2:/data"], profiles: [more]}
  node-3: {<<: *node, hostname: node-3, volumes: ["node-3:/data"], profiles: [more]}

networks:
  shoal:
volumes:
  founder-1:
  founder-2:
  founder-3:
  node-1:
  node-2:
  node-3:
