# The Shoal container image. It uses the same port, volume, user ID and way of passing options as
# the official redis image.
#
#   podman build --format docker --build-arg SHOAL_COMMIT=$(git rev-parse HEAD) -t shoal .
#   export REDISCLI_AUTH=$(openssl rand -hex 16)
#   podman run -d --name shoal -p 127.0.0.1:6379:6379 -v shoal:/data shoal --appendonly yes \
#       --requirepass $REDISCLI_AUTH
#
# docker accepts the same arguments, except `--format`, without which podman drops the health check.
# To skip compiling and use the existing binary in target/release, pass `--build-arg BINARY=ready`.
ARG BINARY=compiled

FROM docker.io/library/rust:1-bookworm AS compiled
# The build is trained with the benchmarks, which need these programs.
RUN rustup component add llvm-tools \
 && apt-get update && apt-get install -y --no-install-recommends redis-server redis-tools
WORKDIR /source
COPY . .
# The build context has no .git directory.
ARG SHOAL_COMMIT
RUN node/packaging/optimize && strip -o /shoal target/tuned/shoal

FROM docker.io/library/debian:bookworm-slim AS ready
COPY target/release/shoal /shoal

# The default is repeated because podman 4.3 otherwise skips the `compiled` stage as unused.
FROM ${BINARY:-compiled} AS binary

FROM docker.io/library/debian:bookworm-slim
# Backups and archives need the CA certificates to reach object storage.
RUN apt-get update && apt-get install -y --no-install-recommends ca-certificates \
 && rm -rf /var/lib/apt/lists/*
RUN groupadd -r -g 999 shoal && useradd -r -g shoal -u 999 -d /data shoal \
 && mkdir /data && chown shoal:shoal /data
COPY --from=binary --chmod=755 /shoal /usr/local/bin/shoal
COPY --chmod=755 node/packaging/container/entrypoint.sh /usr/local/bin/
COPY --chown=999:999 node/packaging/recommended.conf /usr/share/shoal/
# Scripts and compose files written for Redis invoke the binary by these names.
RUN cd /usr/local/bin && ln -s shoal redis-server && ln -s shoal redis-check-aof && ln -s shoal redis-check-rdb
# Kubernetes can verify `runAsNonRoot` only for a numeric user.
USER 999:999
WORKDIR /data
VOLUME /data
# The client port, the cluster bus port, and the recommended file's proxy and metrics ports.
EXPOSE 6379 16379 6380 9121
STOPSIGNAL SIGTERM
# With --alive, a node that is still loading its dataset counts as healthy. If the node uses another
# port, pass `--health-cmd 'shoal ping --alive :7000'`.
HEALTHCHECK --interval=5s --timeout=3s CMD ["shoal", "ping", "--alive"]
ENTRYPOINT ["entrypoint.sh"]
