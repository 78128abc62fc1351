# A cluster of six nodes in containers: three primaries, and a replica for each. For the
# recommended setup, see node/packaging/container/compose.recommended.yaml.
#
#   podman build -t shoal .          or docker build
#   podman-compose up -d             or docker compose up -d
#   redis-cli -c -p 7001 set user:1 Alice
#
# Clients in containers on this network connect to shoal-1:7001, and clients on the host to
# 127.0.0.1:7001. To allow connections from other machines, remove "127.0.0.1:" from the ports, set
# SHOAL_HOST to the address of the host, and set a password: add --requirepass and --masterauth to
# the command below, and REDISCLI_AUTH to the environment of the `create` service.
x-node: &node
  image: shoal
  restart: unless-stopped
  networks: [shoal]
  healthcheck: {test: ["CMD-SHELL", "shoal ping --alive :$$PORT"], interval: 5s, timeout: 3s}
  command:
    - sh
    - -c
    - >-
      exec shoal --port $$PORT --protected-mode no --appendonly yes
      --cluster-enabled yes --cluster-node-timeout 5000
      --cluster-announce-hostname $$(hostname)
      --cluster-outside-host ${SHOAL_HOST:-127.0.0.1}
      --shutdown-on-sigterm failover

services:
  shoal-1: {<<: *node, hostname: shoal-1, environment: {PORT: 7001}, ports: ["127.0.0.1:7001:7001"], volumes: ["shoal-1:/data"]}
  shoal-2: {<<: *node, hostname: shoal-2, environment: {PORT: 7002}, ports: ["127.0.0.1:7002:7002"], volumes: ["shoal-2:/data"]}
  shoal-3: {<<: *node, hostname: shoal-3, environment: {PORT: 7003}, ports: ["127.0.0.1:7003:7003"], volumes: ["shoal-3:/data"]}
  shoal-4: {<<: *node, hostname: shoal-4, environment: {PORT: 7004}, ports: ["127.0.0.1:7004:7004"], volumes: ["shoal-4:/data"]}
  shoal-5: {<<: *node, hostname: shoal-5, environment: {PORT: 7005}, ports: ["127.0.0.1:7005:7005"], volumes: ["shoal-5:/data"]}
  shoal-6: {<<: *node, hostname: shoal-6, environment: {PORT: 7006}, ports: ["127.0.0.1:7006:7006"], volumes: ["shoal-6:/data"]}

  # Creates the cluster from the six nodes. Does nothing if the cluster already exists.
  create:
    image: shoal
    networks: [shoal]
    restart: "no"
    healthcheck: {disable: true}
    command: [create, --wait, "60", "shoal-1:7001", "shoal-2:7002", "shoal-3:7003", "shoal-4:7004", "shoal-5:7005", "shoal-6:7006"]

networks:
  shoal:
volumes:
  shoal-1:
  shoal-2:
  shoal-3:
  shoal-4:
  shoal-5:
  shoal-6:
