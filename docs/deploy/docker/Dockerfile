# Builds Phalanx from source. The context is the top folder of the repository. docs/howto/systemd-and-docker.md has the commands.
# The C library of BASE must be as new as that of BUILDER.
ARG BUILDER=rust:1-bookworm
ARG BASE=debian:bookworm-slim

FROM ${BUILDER} AS build
WORKDIR /src
COPY . .
RUN cargo build --locked --profile dist --package phalanx-cli

FROM ${BASE}
COPY --from=build /src/target/dist/phalanx /usr/local/bin/phalanx
# The cluster port (TCP and UDP) and the management port.
EXPOSE 26502/tcp 26502/udp 9600/tcp
# A number, because the base has no user for Phalanx.
USER 65532:65532
# The node leaves its cluster on this signal. That takes up to five seconds.
STOPSIGNAL SIGTERM
# The container is healthy when the node is ready. If the management port has another number or TLS, set
# PHALANX_ADMIN=https://127.0.0.1:PORT, and PHALANX_ADMIN_CA to the CA of its certificate. No token is needed.
HEALTHCHECK --interval=5s --timeout=3s --start-period=10s CMD ["phalanx", "ready"]
ENTRYPOINT ["phalanx"]
CMD ["broker"]
