# From the root of the repository:
#   docker build -f deploy/Dockerfile -t handfast --build-arg HANDFAST_COMMIT=COMMIT .

FROM rust:1.100-slim-bookworm AS build
WORKDIR /source
COPY . .
# For `handfast --version`: the build does not see `.git`.
ARG HANDFAST_COMMIT=""
RUN --mount=type=cache,target=/usr/local/cargo/registry \
    --mount=type=cache,target=/source/target,sharing=locked \
    cargo build --release --locked --package handfast-cli \
    && cp target/release/handfast /usr/local/bin/handfast

# `cargo xtask dist` takes the settings of its image from this stage.
FROM debian:bookworm-slim
RUN apt-get update \
    && apt-get install --yes --no-install-recommends curl \
    && rm -rf /var/lib/apt/lists/* \
    && groupadd --gid 10001 handfast \
    && useradd --uid 10001 --gid 10001 --home-dir /var/lib/handfast --no-create-home \
        --shell /usr/sbin/nologin handfast \
    && install -d -o 10001 -g 10001 -m 700 /var/lib/handfast
COPY --from=build /usr/local/bin/handfast /usr/local/bin/handfast
COPY LICENSE-APACHE LICENSE-MIT /usr/share/doc/handfast/

# A number, so that Kubernetes can see that it is not root.
USER 10001:10001
# The default data directory is made here. No variable names it, because a node with a store must
# have none.
WORKDIR /var/lib/handfast
VOLUME ["/var/lib/handfast"]
# On this address a node needs tokens, and either TLS or `allow_remote_without_tls`.
ENV HANDFAST_LISTEN=0.0.0.0:7400
EXPOSE 7400

# Not /readyz: what is unhealthy may be restarted, and a fenced node must wait for an operator.
# The second try is for a node with TLS, whose certificate need not name this address.
HEALTHCHECK --interval=10s --timeout=5s --start-period=5m \
    CMD curl -fs --noproxy '*' --max-time 2 http://127.0.0.1:7400/healthz \
    || curl -fsSk --noproxy '*' --max-time 2 https://127.0.0.1:7400/healthz \
    || exit 1

STOPSIGNAL SIGTERM
ENTRYPOINT ["handfast"]
CMD ["serve"]
