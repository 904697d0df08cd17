# Two images:
#
#   docker build --tag etcdpy .                              a member, and the command `etcdpyctl`
#   docker build --tag registrator --target registrator .    replaces gliderlabs/registrator
#
# "The images" in docs/reference/run/platforms.md describes them, and how to build them without network.

# Any image with Python 3.11 or newer and its module `venv`.
ARG BASE=python:3.12-slim-bookworm


FROM ${BASE} AS source
# pip reads these variables.
ARG PIP_NO_INDEX
ARG PIP_FIND_LINKS
ENV PATH=/opt/etcdpy/bin:$PATH
RUN python3 -m venv /opt/etcdpy
WORKDIR /source
# The pattern also matches if there is no folder `wheels`.
COPY requirements.txt wheel[s] wheels/
RUN pip install --no-cache-dir --require-hashes --requirement wheels/requirements.txt
COPY . .
ENV BUILD_TOOLS="auditwheel honcho mypy packaging patchelf pyelftools setuptools pip"


FROM source AS plain
RUN pip install --no-cache-dir --no-build-isolation --no-deps . && pip uninstall --yes $BUILD_TOOLS


FROM ${BASE} AS registrator
COPY --from=plain /opt/etcdpy /opt/etcdpy
ENV PATH=/opt/etcdpy/bin:$PATH DOCKER_HOST=unix:///tmp/docker.sock
ENTRYPOINT ["etcdpyctl", "registrar"]


FROM source AS compiled
# This stage compiles the server, or fails. It needs no compiler with WHEEL, a file in dist/ from `make wheel`, or with
# ETCDPY_COMPILE=0, which gives plain Python.
ARG WHEEL
ARG ETCDPY_COMPILE=1
RUN if [ -z "$WHEEL" ] && [ "$ETCDPY_COMPILE" != 0 ]; then \
        command -v gcc || { apt-get update && apt-get install --yes --no-install-recommends gcc libc6-dev; }; \
        python -m tools.compile || { echo "For plain Python, add --build-arg ETCDPY_COMPILE=0." >&2; exit 1; }; \
        rm build/compiled/made-of; \
        export ETCDPY_COMPILED_MODULES=build/compiled; \
    fi; \
    pip install --no-cache-dir --no-build-isolation --no-deps "${WHEEL:-.}" && pip uninstall --yes $BUILD_TOOLS


FROM ${BASE} AS etcdpy
COPY --from=compiled /opt/etcdpy /opt/etcdpy
ENV PATH=/opt/etcdpy/bin:$PATH
# Manifests call `etcd`, with or without this folder.
RUN mkdir -p /usr/local/bin && ln -s /opt/etcdpy/bin/etcdpy /usr/local/bin/etcd
# As in a checkout, `etcdpyctl` finds the member by the file pki/ca.pem, unless the member uses plain HTTP.
WORKDIR /etcdpy
RUN mkdir -m 700 data && chown 2379:2379 data && mkdir pki && ln -s ../data/fixtures/client/cert.pem pki/ca.pem
# For the volume of `etcdpyctl agent`.
RUN mkdir -p /var/lib && mkdir -m 700 /var/lib/etcdpy-agent && chown 2379:2379 /var/lib/etcdpy-agent
VOLUME /etcdpy/data
USER 2379:2379
EXPOSE 2379 2380
# Without other settings: a single member that clients on other machines can reach, over HTTPS.
ENV ETCD_DATA_DIR=/etcdpy/data \
    ETCD_LISTEN_CLIENT_URLS=https://0.0.0.0:2379 \
    ETCD_ADVERTISE_CLIENT_URLS=https://localhost:2379 \
    ETCD_AUTO_TLS=true
CMD ["etcdpy"]
# Healthy: this member responds, and reaches a majority of the members. A container without a member (status 3) asks the
# cluster of `etcdpyctl`, which may also want a password, or have no v2 API. An agent responds for its host, so the
# other members must not make one healthy that is still starting.
ENV ETCDPY_HEALTH_SOCKET=etcdpy-health
HEALTHCHECK --interval=10s --start-period=30s \
    CMD python3 -m etcdpy.server.monitoring.health_socket; status=$?; [ $status = 3 ] || exit $status; \
    case "$(tr '\0' ' ' </proc/1/cmdline)" in *"agent run"*) echo "the agent is starting"; exit 1 ;; esac; \
    said=$(etcdpyctl --no-sync ls --quorum / 2>&1) || case "$said" in *credentials*|*"no v2 API"*) ;; *) echo "$said"; false ;; esac
