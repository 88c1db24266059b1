# docker build -t rekindle .
# docker buildx build --platform linux/amd64,linux/arm64 -t rekindle .
# podman build --format docker -t rekindle .
# image/build makes the same image without pulling anything. See docs/install.md.
FROM rust:1.100-bookworm AS build
RUN apt-get update && apt-get install -y --no-install-recommends busybox-static ca-certificates
WORKDIR /src
COPY . .
RUN program=$(image/compile) && image/assemble "$program" /rootfs

# image/build reads this stage, too.
FROM scratch
COPY --from=build /rootfs /
LABEL org.opencontainers.image.title="Rekindle" \
      org.opencontainers.image.description="A Redis-compatible in-memory data server built around replication" \
      org.opencontainers.image.version="0.12.0" \
      org.opencontainers.image.licenses="Apache-2.0 AND Apache-2.0 WITH LLVM-exception AND MIT AND BSD-2-Clause AND BSD-3-Clause AND BSL-1.0 AND Unicode-3.0 AND Zlib AND X11 AND GPL-2.0-only AND GPL-3.0-or-later AND LGPL-2.1-or-later AND MPL-2.0"
# In protected mode nobody outside the container would get an answer. `docker stop` kills after 10 s, so waiting for a slow replica
# must leave time to save.
ENV PATH=/usr/local/bin:/usr/bin:/bin \
    REKINDLE_DEFAULTS="--protected-mode no --shutdown-timeout 5"
WORKDIR /data
VOLUME /data
EXPOSE 6379
# Swarm starts a task with its first passed check, which comes after one interval.
# Docker before version 25 refuses --start-interval.
HEALTHCHECK --interval=2s --timeout=5s --retries=20 CMD ["docker-healthcheck"]
ENTRYPOINT ["docker-entrypoint.sh"]
CMD ["redis-server"]
