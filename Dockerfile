# A node without shell, package manager or root: docker build --tag scribe-ledger .
#
# The data is in /data. HTTP is open to the container's network, as a container is of no use otherwise: read
# docs/security.md before you publish the port beyond this machine. Without authentication, list the container's names in
# SCRIBE_SECURITY_ALLOWED_HOSTS, or a web page can read the ledger through a port on this machine.

ARG RUST=rust:1.95-trixie
ARG BASE=gcr.io/distroless/cc-debian13:nonroot

FROM ${RUST} AS build
WORKDIR /src
COPY . .
# The caches make the second build take a minute or two instead of ten. They are no part of a layer, so what is kept is
# copied out of them. What `strip` leaves names the functions of a panic.
RUN --mount=type=cache,target=/usr/local/cargo/registry \
    --mount=type=cache,target=/src/target \
    cargo build --release --locked --package scribe-ledger --bins \
    && mkdir -p /image/usr/bin /image/data /image/archive \
    && cp target/release/scribe-node target/release/scribe /image/usr/bin/ \
    && strip --strip-debug /image/usr/bin/*

FROM ${BASE}
LABEL org.opencontainers.image.description="Scribe Ledger, a tamper-evident store for audit logs, events and key-value data"
COPY --from=build /image/usr/bin/ /usr/bin/
# A new volume takes its owner from its directory. /archive is for one that several nodes share.
COPY --from=build --chown=65532:65532 /image/data /data
COPY --from=build --chown=65532:65532 /image/archive /archive
ENV SCRIBE_NODE_DATA_DIR=/data \
    SCRIBE_NETWORK_LISTEN_ADDR=0.0.0.0
VOLUME /data
EXPOSE 8001 9001
USER 65532:65532
HEALTHCHECK --interval=10s --timeout=5s --start-period=1m --retries=3 CMD ["/usr/bin/scribe", "health"]
ENTRYPOINT ["/usr/bin/scribe-node"]
