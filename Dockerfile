# pgo builds the release's server, with a training run. 1 builds it in a third of the time, without.
ARG RESPKV_COMPILE=pgo

# The `search` extra has no wheels for Python 3.15. Debian 13's GCC compiles C23.
FROM python:3.14-slim-trixie AS source-1
RUN apt-get update && apt-get install -y --no-install-recommends gcc libc6-dev
WORKDIR /source
# Only what the build reads, so that editing anything else rebuilds nothing.
COPY pyproject.toml LICENSE ./
COPY respkv respkv

FROM source-1 AS source-pgo
COPY bench bench
COPY tests/harness tests/harness

FROM source-${RESPKV_COMPILE} AS build
ARG RESPKV_COMPILE
RUN touch README.md && python -m venv /opt/respkv \
    && /opt/respkv/bin/pip install --no-cache-dir '.[http,s3,search]'

FROM python:3.14-slim-trixie
# Any user may create files in /data, as in Redis' image. The server makes its files private.
RUN apt-get update \
    && apt-get install -y --no-install-recommends tini valkey-tools \
    && rm -rf /var/lib/apt/lists/* \
    && { ! id valkey || userdel valkey; } \
    && groupadd --gid 999 respkv && useradd --uid 999 --gid 999 --no-create-home respkv \
    && mkdir /data && chown respkv:0 /data && chmod 1777 /data
# The base image has no bytecode, and the server's user cannot write any. Each health check would
# compile the modules that it imports.
RUN python -m compileall -q -x '/(site-packages|test|tests)/' \
    "$(python -c 'import sysconfig; print(sysconfig.get_path("stdlib"))')"
# The programs that the commands and health checks of Redis' and Valkey's images name
RUN cd /usr/local/bin \
    && for tool in cli benchmark check-aof check-rdb; do ln -s /usr/bin/valkey-$tool redis-$tool; done \
    && printf '#!/bin/sh\nexec /opt/respkv/bin/respkv server "$@"\n' >redis-server \
    && printf '#!/bin/sh\nexec /opt/respkv/bin/python -Pm respkv.cli.processes.entrypoint "$@"\n' >docker-entrypoint.sh \
    && chmod 755 redis-server docker-entrypoint.sh \
    && ln -s redis-server valkey-server && ln -s /opt/respkv/bin/respkv respkv
COPY --from=build /opt/respkv /opt/respkv
# Protected mode is off, as in Redis' image: it would refuse every client of a published port.
# A configuration file, RESPKV_* variables and the command line override these defaults.
ENV PATH=/opt/respkv/bin:$PATH \
    RESPKV_DEFAULTS="--bind * -::* --protected-mode no --dir /data"
# By number, so that Kubernetes can verify that it is not root.
USER 999:999
WORKDIR /data
VOLUME /data
EXPOSE 6379
STOPSIGNAL SIGTERM
# The long start period keeps the container "starting", not "unhealthy", while it loads data.
HEALTHCHECK --interval=5s --timeout=3s --start-period=1h CMD ["respkv", "healthcheck"]
ENTRYPOINT ["tini", "--", "docker-entrypoint.sh"]
CMD ["server"]
