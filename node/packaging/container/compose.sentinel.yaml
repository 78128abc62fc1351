# A primary and two replicas in containers. The three nodes vote on failovers, and answer Sentinel
# clients on ports 27001 to 27003. From the root of the repository, with podman or docker:
#
#   podman build -t shoal .
#   podman-compose -f node/packaging/container/compose.sentinel.yaml up -d
#   redis-cli -p 27001 sentinel get-master-addr-by-name mymaster
#
# Clients in containers on this network use shoal-1:27001 and so on as their Sentinels, and clients
# on the host use 127.0.0.1:27001. compose.yaml explains how to allow other machines. For cluster
# clients instead of Sentinel clients, remove --sentinel-port.
name: shoal-sentinel

x-node: &node
  image: shoal
  restart: unless-stopped
  networks: [shoal]
  healthcheck: {test: ["CMD-SHELL", "shoal ping --alive :$$PORT"], interval: 5s, timeout: 3s}
  command:
    - sh
    - -c
    - >-
      exec shoal --port $$PORT --sentinel-port 2$$PORT --protected-mode no --appendonly yes
      --cluster-enabled yes --cluster-node-timeout 5000
      --cluster-announce-hostname $$(hostname)
      --cluster-outside-host ${SHOAL_HOST:-127.0.0.1}
      --shutdown-on-sigterm failover

services:
  shoal-1: {<<: *node, hostname: shoal-1, environment: {PORT: 7001}, ports: ["127.0.0.1:7001:7001", "127.0.0.1:27001:27001"], volumes: ["shoal-1:/data"]}
  shoal-2: {<<: *node, hostname: shoal-2, environment: {PORT: 7002}, ports: ["127.0.0.1:7002:7002", "127.0.0.1:27002:27002"], volumes: ["shoal-2:/data"]}
  shoal-3: {<<: *node, hostname: shoal-3, environment: {PORT: 7003}, ports: ["127.0.0.1:7003:7003", "127.0.0.1:27003:27003"], volumes: ["shoal-3:/data"]}

  # Creates the cluster from the three nodes. Does nothing if the cluster already exists.
  create:
    image: shoal
    networks: [shoal]
    restart: "no"
    healthcheck: {disable: true}
    command: [create, --wait, "60", --voters, "3", "shoal-1:7001", "shoal-2:7002", "shoal-3:7003"]

networks:
  shoal:
volumes:
  shoal-1:
  shoal-2:
  shoal-3:
