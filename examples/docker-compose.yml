# The service registry for hosts with Docker. Three of them run a member. Each host has this file, the folder `pki`, and a
# file `.env` with its own NAME and ADDRESS. See docs/services/by-hand.md.
#
#   NAME=infra1
#   ADDRESS=10.0.0.1
#   INFRA1=10.0.0.1
#   INFRA2=10.0.0.2
#   INFRA3=10.0.0.3

x-cluster: &cluster
  ETCDCTL_ENDPOINTS: https://${INFRA1}:2379,https://${INFRA2}:2379,https://${INFRA3}:2379
  ETCDCTL_CA_FILE: /etcdpy/pki/ca.pem

# Asks /readyz at the address in METRICS. The first host has ten minutes to wait for the other two.
x-ready: &ready
  test:
    - CMD
    - python3
    - -c
    - |
      import http.client, os, sys
      server = http.client.HTTPConnection(os.environ["METRICS"])
      server.request("GET", "/readyz")
      response = server.getresponse()
      print(response.read().decode())
      sys.exit(response.status != 200)
  interval: 10s
  start_period: 10m

services:
  member:
    image: etcdpy
    restart: always
    network_mode: host
    labels:
      SERVICE_IGNORE: "yes"
    volumes:
      - data:/etcdpy/data
      - ./pki:/etcdpy/pki:ro
    environment:
      ETCD_NAME: ${NAME}
      ETCD_ADVERTISE_CLIENT_URLS: https://${ADDRESS}:2379
      ETCD_LISTEN_PEER_URLS: https://0.0.0.0:2380
      ETCD_INITIAL_ADVERTISE_PEER_URLS: https://${ADDRESS}:2380
      ETCD_INITIAL_CLUSTER: infra1=https://${INFRA1}:2380,infra2=https://${INFRA2}:2380,infra3=https://${INFRA3}:2380
      ETCD_AUTO_REJOIN: "true"
      ETCD_AUTO_TLS: "false"
      ETCD_CERT_FILE: pki/server-${NAME}.pem
      ETCD_KEY_FILE: pki/server-${NAME}-key.pem
      ETCD_PEER_CERT_FILE: pki/peer-${NAME}.pem
      ETCD_PEER_KEY_FILE: pki/peer-${NAME}-key.pem
      ETCD_PEER_TRUSTED_CA_FILE: pki/ca.pem
      ETCD_PEER_CLIENT_CERT_AUTH: "true"
    healthcheck:
      start_period: 10m

  # Registers the containers of this host. When Docker makes a new socket, it exits, and the restart mounts that one.
  registrar:
    image: registrator
    restart: always
    network_mode: host
    command: >-
      -ip ${ADDRESS} -retry-attempts -1 --format json --label-tags traefik --keep-on-exit
      --metrics-listen ${ADDRESS}:9101 etcd:///services
    volumes:
      - /var/run/docker.sock:/tmp/docker.sock
      - ./pki/ca.pem:/etcdpy/pki/ca.pem:ro
    environment:
      <<: *cluster
      METRICS: ${ADDRESS}:9101
    healthcheck: *ready

  # Answers for services.internal. All other names go to the host's own resolvers, or to the address in FORWARD.
  dns:
    image: etcdpy
    restart: always
    network_mode: host  # the host's resolver may be at 127.0.0.53
    user: "0"  # root, for port 53
    cap_drop: [ALL]
    cap_add: [NET_BIND_SERVICE, DAC_OVERRIDE]
    command: >-
      etcdpyctl dns --listen ${ADDRESS}:53 --forward ${FORWARD:-/etc/resolv.conf} --metrics-listen 127.0.0.1:9102
    labels:
      SERVICE_IGNORE: "yes"
    volumes:
      - /etc/resolv.conf:/etc/resolv.conf:ro  # Docker's own file would name only this server
      - ./pki/ca.pem:/etcdpy/pki/ca.pem:ro
    environment:
      <<: *cluster
      METRICS: 127.0.0.1:9102
    healthcheck: *ready

  # Consul's catalog, for Traefik and Prometheus on this host. It has no users, so other hosts can't reach it.
  catalog:
    image: etcdpy
    restart: always
    network_mode: host
    command: etcdpyctl catalog --listen 127.0.0.1:8500 --metrics-listen 127.0.0.1:9103
    labels:
      SERVICE_IGNORE: "yes"
    volumes:
      - ./pki/ca.pem:/etcdpy/pki/ca.pem:ro
    environment:
      <<: *cluster
      METRICS: 127.0.0.1:9103
    healthcheck: *ready

volumes:
  data:
