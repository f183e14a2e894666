# An image with nothing but Varve in it: no shell, and no user but its own. To build it, at the root of the checkout:
#
#   docker build --file deploy/docker/Dockerfile --tag varve .
#
# The build needs BuildKit, which is the default since Docker 23. With Docker 20.10, set DOCKER_BUILDKIT=1.
# The first build takes as long as one without Docker, because it compiles RocksDB and DataFusion. Later ones find these in
# BuildKit's cache. `cargo xtask dist` builds an equivalent image without Docker; keep deploy/docker/archive in sync.

FROM rust:1.100-slim-trixie AS build
# Debian keeps only the newest version of a package, so a pinned one would be gone after its next security update.
# hadolint ignore=DL3008
RUN apt-get update \
 && apt-get install --yes --no-install-recommends g++ libclang-dev make \
 && rm -rf /var/lib/apt/lists/*
WORKDIR /source
COPY . .
# COPY keeps file times, so without `touch`, Cargo would take the cached output of a newer checkout for this one's.
# Function names stay, for profiles and backtraces.
RUN --mount=type=cache,target=/usr/local/cargo/registry \
    --mount=type=cache,target=/usr/local/cargo/varve-build \
    --mount=type=cache,target=/var/cache/varve \
    cargo fetch --locked \
 && find . -exec touch --no-dereference {} + \
 && XDG_CACHE_HOME=/var/cache cargo xtask build \
 && strip --strip-debug -o /varve target/release/varve \
 && mkdir /data

# The same Debian as above, since the program uses its C++ library.
FROM gcr.io/distroless/cc-debian13:nonroot
LABEL org.opencontainers.image.title="Varve" \
      org.opencontainers.image.description="A Prometheus-compatible metrics cluster" \
      org.opencontainers.image.licenses="Apache-2.0"
COPY --from=build /varve /usr/bin/varve
COPY --from=build --chown=65532:65532 /data /data
COPY LICENSE /usr/share/doc/varve/copyright
COPY deploy/NOTICES.txt /usr/share/doc/varve/NOTICES.txt
# An image whose program lacks a library is not built.
RUN ["/usr/bin/varve", "version"]
ENV VARVE_STORAGE_PATH=/data \
    VARVE_WEB_LISTEN_ADDRESS=:9009
USER 65532:65532
VOLUME /data
# 9009 is the API, 9095 is for other nodes: docs/reference/ports.md.
EXPOSE 9009 9095
HEALTHCHECK --interval=10s --timeout=6s --start-period=10m CMD ["/usr/bin/varve", "check", "ready"]
ENTRYPOINT ["/usr/bin/varve"]
CMD ["run"]
