FROM python:3.13-slim AS build
RUN apt-get update && apt-get install -y --no-install-recommends gcc libc6-dev
WORKDIR /source
COPY . .
RUN python -m venv /opt/respkv && RESPKV_COMPILE=pgo /opt/respkv/bin/pip install --no-cache-dir '.[http,s3,search]'

FROM python:3.13-slim
# Group 0 may write to /data, because OpenShift runs the image as an arbitrary user of that group.
RUN apt-get update \
    && apt-get install -y --no-install-recommends tini \
    && rm -rf /var/lib/apt/lists/* \
    && groupadd --gid 999 respkv && useradd --uid 999 --gid 999 --no-create-home respkv \
    && mkdir /data && chown respkv:0 /data && chmod 775 /data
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
ENTRYPOINT ["tini", "--", "respkv"]
CMD ["server"]
