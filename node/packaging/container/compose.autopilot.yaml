# A cluster that forms, repairs and grows by itself. From the root of the repository:
#
#   docker build -t shoal .
#   export SHOAL_CLUSTER_SECRET=$(openssl rand -hex 32) SHOAL_PASSWORD=$(openssl rand -hex 16)
#   export COMPOSE_FILE=node/packaging/container/compose.autopilot.yaml
#   docker compose up -d                           six nodes: three shards with a replica each
#   export COMPOSE_PROFILES=more
#   docker compose up -d                           four more nodes, which become two more shards
#   docker compose exec founder-1 shoal doctor
#
# Keep the variables, for example in a .env file, and use no quote or backslash in them. Clients in
# containers on this network connect to shoal-nodes:6379 with the password. No port is published.
#
# Each node is a service with a named volume, which survives `docker compose down`. For a further
# node, copy a service and its volume. Before you remove one, retire it with `shoal drain`.
name: shoal-autopilot

x-node: &node
  image: shoal
  restart: unless-stopped
  stop_grace_period: 60s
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
      requirepass "$$SHOAL_PASSWORD"
      appendonly yes
      shutdown-on-sigterm failover
      cluster-enabled yes
      cluster-node-timeout 5000
      cluster-announce-hostname $$(hostname)
      cluster-name shoal
      cluster-auth require
      cluster-auth-secret "$$SHOAL_CLUSTER_SECRET"
      cluster-managed yes
      cluster-seeds shoal-nodes
      cluster-founders founder-1 founder-2 founder-3
      cluster-autopilot yes
      END

services:
  founder-1: {<<: *node, hostname: founder-1, volumes: ["founder-1:/data"]}
  founder-2: {<<: *node, hostname: founder-2, volumes: ["founder-2:/data"]}
  founder-3: {<<: *node, hostname: founder-3, volumes: ["founder-3:/data"]}
  node-1: {<<: *node, hostname: node-1, volumes: ["node-1:/data"]}
  node-2: {<<: *node, hostname: node-2, volumes: ["node-2:/data"]}
  node-3: {<<: *node, hostname: node-3, volumes: ["node-3:/data"]}
  node-4: {<<: *node, hostname: node-4, volumes: ["node-4:/data"], profiles: [more]}
  node-5: {<<: *node, hostname: node-5, volumes: ["node-5:/data"], profiles: [more]}
  node-6: {<<: *node, hostname: node-6, volumes: ["node-6:/data"], profiles: [more]}
  node-7: {<<: *node, hostname: node-7, volumes: ["node-7:/data"], profiles: [more]}

networks:
  shoal:
volumes:
  founder-1:
  founder-2:
  founder-3:
  node-1:
  node-2:
  node-3:
  node-4:
  node-5:
  node-6:
  node-7:
