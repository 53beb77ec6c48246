# Three nodes in cluster mode, which bootstrap automatically. Other containers connect to node-1:6379,
# node-2:6379 and node-3:6379. Clients on the host connect to 127.0.0.1, ports 6379 to 6381. These map
# to each node's client-listener, which advertises the host's addresses.
x-node: &node
  image: respkv
  pull_policy: never
  depends_on:
    build-image: {condition: service_completed_successfully}
  # Protected mode is off, so the ports below are published on the host's loopback interface only.
  command: ["server", "--bind", "0.0.0.0", "--protected-mode", "no", "--dir", "/data", "--servers-per-host", "3", "--cluster-enabled", "yes", "--cluster-peers", "node-1:6379 node-2:6379 node-3:6379"]
  restart: unless-stopped

# Three nodes in replicated mode, and their proxy: docker compose up one one-1 one-2 one-3. Clients
# connect to one:6379, or from the host to 127.0.0.1:6388. The nodes themselves are at one-1:6379 and
# so on, and on the host's ports 6389 to 6391.
# To stop them: docker compose --profile one-server down
x-one: &one
  <<: *node
  profiles: ["one-server"]
  command: ["server", "--bind", "0.0.0.0", "--protected-mode", "no", "--dir", "/data", "--servers-per-host", "3", "--cluster-peers", "one-1:6379 one-2:6379 one-3:6379"]
  environment:
    RESPKV_CLUSTER_SECRET: "${RESPKV_CLUSTER_SECRET:-respkv}"

services:
  # Builds the image for all other services, and exits. Concurrent builds of one tag would fail.
  build-image:
    build:
      context: .
      args:
        RESPKV_COMPILE: "${RESPKV_COMPILE:-1}" # pgo: the release build, which takes much longer
    image: respkv
    pull_policy: never
    command: ["--version"]
  node-1:
    <<: *node
    environment:
      RESPKV_CLUSTER_ANNOUNCE_IP: "node-1" # advertised to other containers
      RESPKV_CLIENT_LISTENER: "7000 127.0.0.1:6379" # advertised to clients on the host
      RESPKV_CLUSTER_SECRET: "${RESPKV_CLUSTER_SECRET:-respkv}"
    ports:
      - "127.0.0.1:6379:7000"
    volumes:
      - node-1-data:/data
  node-2:
    <<: *node
    environment:
      RESPKV_CLUSTER_ANNOUNCE_IP: "node-2"
      RESPKV_CLIENT_LISTENER: "7000 127.0.0.1:6380"
      RESPKV_CLUSTER_SECRET: "${RESPKV_CLUSTER_SECRET:-respkv}"
    ports:
      - "127.0.0.1:6380:7000"
    volumes:
      - node-2-data:/data
  node-3:
    <<: *node
    environment:
      RESPKV_CLUSTER_ANNOUNCE_IP: "node-3"
      RESPKV_CLIENT_LISTENER: "7000 127.0.0.1:6381"
      RESPKV_CLUSTER_SECRET: "${RESPKV_CLUSTER_SECRET:-respkv}"
    ports:
      - "127.0.0.1:6381:7000"
    volumes:
      - node-3-data:/data
  one-1:
    <<: *one
    ports:
      - "127.0.0.1:6389:6379"
    volumes:
      - one-1-data:/data
  one-2:
    <<: *one
    ports:
      - "127.0.0.1:6390:6379"
    volumes:
      - one-2-data:/data
  one-3:
    <<: *one
    ports:
      - "127.0.0.1:6391:6379"
    volumes:
      - one-3-data:/data
  # One address for the replicated nodes, at which a failover is only a pause. It needs no password:
  # the nodes check those of its clients, and see them as clients of another host.
  one:
    image: respkv
    pull_policy: never
    profiles: ["one-server"]
    depends_on: [one-1, one-2, one-3]
    command: ["proxy", "--bind", "0.0.0.0", "--port", "6379", "--http-port", "8080", "--nodes", "one-1:6379", "one-2:6379", "one-3:6379"]
    healthcheck:
      test: ["CMD", "python", "-c", "from urllib.request import urlopen; urlopen('http://127.0.0.1:8080/health')"]
    ports:
      - "127.0.0.1:6388:6379"
    restart: unless-stopped
  # REST, dashboard and metrics at http://127.0.0.1:8080.
  http:
    image: respkv
    pull_policy: never
    depends_on: [node-1, node-2, node-3]
    command: ["http", "--bind", "0.0.0.0", "--port", "8080", "--protected-mode", "no", "--node", "node-1:6379,node-2:6379,node-3:6379"]
    healthcheck:
      test: ["CMD", "python", "-c", "from urllib.request import urlopen; urlopen('http://127.0.0.1:8080/health/live')"]
    ports:
      - "127.0.0.1:8080:8080"
    restart: unless-stopped

volumes:
  node-1-data:
  node-2-data:
  node-3-data:
  one-1-data:
  one-2-data:
  one-3-data:
