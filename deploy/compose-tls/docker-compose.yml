# Three nodes with TLS and login. After `make image`, in this folder: ./make-secrets && docker compose up
# Their APIs are at https://localhost:8081, :8082 and :8083.
version: "3.7"

x-node: &node
  image: ${QUORATE_IMAGE:-quorate}
  environment:
    QUORATE_INITIAL_CLUSTER: n1=https://n1:2380,n2=https://n2:2380,n3=https://n3:2380
    QUORATE_TLS_DIR: /secrets
    QUORATE_ROOT_PASSWORD_FILE: /secrets/root-password
  # Time for a leader to transfer the leadership, and to finish the requests under way.
  stop_grace_period: 30s
  healthcheck:
    test: ["CMD", "/quorate", "ready"]
    interval: 5s
    timeout: 5s
    start_period: 30s

# The mounts are folders: a container would not see that a single mounted file is replaced.
services:
  n1:
    <<: *node
    hostname: n1
    command: --name n1
    ports: ["127.0.0.1:${QUORATE_PORT_1:-8081}:8080"]
    volumes: ["n1:/data", "./mounts/n1:/secrets:ro"]
  n2:
    <<: *node
    hostname: n2
    command: --name n2
    ports: ["127.0.0.1:${QUORATE_PORT_2:-8082}:8080"]
    volumes: ["n2:/data", "./mounts/n2:/secrets:ro"]
  n3:
    <<: *node
    hostname: n3
    command: --name n3
    ports: ["127.0.0.1:${QUORATE_PORT_3:-8083}:8080"]
    volumes: ["n3:/data", "./mounts/n3:/secrets:ro"]

volumes:
  n1: {}
  n2: {}
  n3: {}
