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
#   docker compose up -d --scale node=3
#   echo cluster-autopilot-shards 3 | docker compose exec -T founder-1 shoal apply - 6379 --partial --yes
#
# Repeat --scale in every later `docker compose up`, which otherwise removes those containers. They
# have anonymous volumes, which are not reused after `docker compose down`. Use `stop` and `start`
# instead, or the shards on those nodes lose their data. Before you lower the scale, retire the last
# containers with `shoal drain`.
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
  node: {<<: *node, deploy: {replicas: 0}}

networks:
  shoal:
volumes:
  founder-1:
  founder-2:
  founder-3:
