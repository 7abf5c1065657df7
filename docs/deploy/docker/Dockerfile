# Builds Phalanx from source, with the repository root as the build context. See docs/howto/systemd-and-docker.md.
# If you override the images, BASE's C library must be at least as new as BUILDER's.
ARG BUILDER=rust:1-trixie
ARG BASE=debian:trixie-slim

FROM ${BUILDER} AS build
WORKDIR /src
COPY . .
RUN cargo build --locked --profile dist --package phalanx-cli

FROM ${BASE}
COPY --from=build /src/target/dist/phalanx /usr/local/bin/phalanx
# The slim image has no root CAs, which nodes need in order to verify certificates from a public CA.
COPY --from=build /etc/ssl/certs/ca-certificates.crt /etc/ssl/certs/
# Cluster port (TCP and UDP) and management port.
EXPOSE 26502/tcp 26502/udp 9600/tcp
# Use a numeric id, since the base image has no account for Phalanx.
USER 65532:65532
# SIGTERM makes the node leave the cluster gracefully, which takes up to five seconds.
STOPSIGNAL SIGTERM
# Reports healthy once the node is ready, and needs no token. If you change the management port, point PHALANX_ADMIN
# at it. If it uses TLS, use an https:// URL and set PHALANX_ADMIN_CA to the CA certificate.
HEALTHCHECK --interval=5s --timeout=3s --start-period=10s CMD ["phalanx", "ready"]
ENTRYPOINT ["phalanx"]
CMD ["broker"]
