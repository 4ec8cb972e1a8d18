# The strongroom binary and nothing else that is not in a small Debian. Build from the root of the repository:
#   docker build -f cluster/compose/Dockerfile -t strongroom .
FROM rust:1.100-slim-bookworm AS build
RUN apt-get update && apt-get install --yes --no-install-recommends cmake g++ make
WORKDIR /source
COPY . .
RUN cargo build --locked --profile dist --no-default-features

FROM debian:bookworm-slim
COPY --from=build /source/target/dist/strongroom /usr/bin/strongroom
# A new volume of Docker gets the owner of its folder.
RUN install -d -o 10001 -g 10001 -m 0700 /var/lib/strongroom /var/lib/strongroom-identity
USER 10001:10001
STOPSIGNAL SIGTERM
EXPOSE 7420 7421 7422 7443
ENTRYPOINT ["/usr/bin/strongroom"]
CMD ["server", "--config", "/etc/strongroom/node.toml"]
