# The image (docs/operate/containers.md). From the root of the repository:
#   docker build -f conf/znoded.Dockerfile -t znoded .

ARG BASE=docker.io/library/debian:bookworm-slim

# Debian's Python is built with profile-guided optimisation. The health checks of compose files use curl, nc and wget.
FROM $BASE AS runtime
RUN apt-get update \
    && apt-get install -y --no-install-recommends ca-certificates curl libgssapi-krb5-2 netcat-openbsd python3 wget \
    && rm -rf /var/lib/apt/lists/*

FROM runtime AS build
RUN apt-get update && apt-get install -y --no-install-recommends python3-venv
ARG EXTRAS=backup
# Kerberos' libraries have no wheels for Linux.
RUN case "$EXTRAS" in *kerberos*) apt-get install -y --no-install-recommends gcc libc6-dev libkrb5-dev python3-dev ;; esac
# .dockerignore lets only the package's sources through.
COPY . /source
# The first twistd writes Twisted's plugin cache, which a read-only root file system would prevent later.
RUN python3 -m venv /opt/znoded \
    && /opt/znoded/bin/pip install --no-cache-dir --constraint /source/constraints.txt "/source[$EXTRAS]" \
    && /opt/znoded/bin/twistd --help > /dev/null \
    && chmod -R a+rX /opt/znoded

FROM runtime
COPY --from=build /opt/znoded /opt/znoded
COPY conf/docker-entrypoint.sh /
# Any user may write to the volumes, and a new one takes the mode of its mount point: so those of Bitnami and Confluent are here.
# /var/lib/znoded is for the Helm chart.
RUN chmod 755 /docker-entrypoint.sh \
    && ln -s /docker-entrypoint.sh /usr/bin/zkServer.sh \
    && ln -s /docker-entrypoint.sh /usr/bin/zkCli.sh \
    && groupadd --gid 1000 zookeeper \
    && useradd --uid 1000 --gid 1000 --home-dir /nonexistent --shell /usr/sbin/nologin zookeeper \
    && install -d -o 1000 -g 1000 -m 777 /conf /data /datalog /logs \
        /bitnami /bitnami/zookeeper /bitnami/zookeeper/data /var/lib/zookeeper /var/lib/zookeeper/data /var/lib/zookeeper/log \
    && install -d -o 10001 -g 0 -m 2770 /var/lib/znoded
ENV PATH=/opt/znoded/bin:/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin PYTHONUNBUFFERED=1 \
    ZOO_CONF_DIR=/conf ZOO_DATA_DIR=/data ZOO_DATA_LOG_DIR=/datalog ZOO_LOG_DIR=/logs
VOLUME ["/data", "/datalog", "/logs"]
EXPOSE 2181 2888 8080
# Recovery takes time in proportion to the data. The first success ends the start period.
HEALTHCHECK --interval=10s --timeout=5s --start-period=15m CMD ["/docker-entrypoint.sh", "healthcheck"]
# No USER: as in ZooKeeper's image, the entry point gives new volumes to user 1000 and then becomes that user.
ENTRYPOINT ["/docker-entrypoint.sh"]
CMD ["zkServer.sh", "start-foreground"]
