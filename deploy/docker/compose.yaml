# Three nodes that mirror every queue into MinIO as an Iceberg table. For evaluation: there is no authentication, and all
# ports are published on loopback only. See docs/operations/install.md.
name: queen

x-environment: &environment
  QUEEN_RAFT_REPLICATOR: raft
  QUEEN_RAFT_PEERS: 1=queen-1:7400/queen-1:6632,2=queen-2:7400/queen-2:6632,3=queen-3:7400/queen-3:6632
  QUEEN_RAFT_LISTEN: 0.0.0.0:7400  # the image binds the other ports likewise
  QUEEN_RAFT_TOKEN: ${QUEEN_RAFT_TOKEN:?set it to the output of openssl rand -hex 32}
  QUEEN_KAFKA_EMBEDDED: "true"  # for clients on the host, whose addresses the nodes advertise
  QUEEN_S3_EMBEDDED: "true"
  QUEEN_S3_QUEUES: "*"
  QUEEN_S3_ENDPOINT: http://minio:9000
  QUEEN_S3_PATH_STYLE: "true"
  QUEEN_S3_REGION: us-east-1
  QUEEN_S3_BUCKET: lake
  QUEEN_S3_ACCESS_KEY: queen
  QUEEN_S3_SECRET_KEY: &bucket-secret ${MINIO_PASSWORD:?set it to the output of openssl rand -hex 16}
  QUEEN_S3_FORMAT: parquet
  QUEEN_S3_TABLE: iceberg
  QUEEN_S3_MAX_WINDOW_MS: "10000"

x-node: &node
  image: queen:0.3.0
  pull_policy: never  # scripts/package --image makes it
  restart: unless-stopped  # a node exits with status 75 to load a snapshot
  stop_grace_period: 90s
  read_only: true
  cap_drop: [ALL]
  healthcheck:
    test: [CMD, queenctl, ping]
    interval: 5s
    start_period: 60s
  depends_on:
    minio:
      condition: service_started

services:
  queen-1:
    <<: *node
    environment: {<<: *environment, QUEEN_RAFT_NODE_ID: "1", QUEEN_KAFKA_ADVERTISED_ADDR: "127.0.0.1:9092"}
    ports: ["127.0.0.1:6632:6632", "127.0.0.1:9092:9092"]
    volumes: ["queen-1:/var/lib/queen"]
  queen-2:
    <<: *node
    environment: {<<: *environment, QUEEN_RAFT_NODE_ID: "2", QUEEN_KAFKA_ADVERTISED_ADDR: "127.0.0.1:9093"}
    ports: ["127.0.0.1:6633:6632", "127.0.0.1:9093:9092"]
    volumes: ["queen-2:/var/lib/queen"]
  queen-3:
    <<: *node
    environment: {<<: *environment, QUEEN_RAFT_NODE_ID: "3", QUEEN_KAFKA_ADVERTISED_ADDR: "127.0.0.1:9094"}
    ports: ["127.0.0.1:6634:6632", "127.0.0.1:9094:9092"]
    volumes: ["queen-3:/var/lib/queen"]

  minio:
    image: quay.io/minio/minio:RELEASE.2025-01-20T14-49-07Z
    # MinIO treats a directory that exists at its first start as a bucket.
    entrypoint: ["sh", "-c", "mkdir -p /data/lake && exec minio server /data"]
    environment:
      MINIO_ROOT_USER: queen
      MINIO_ROOT_PASSWORD: *bucket-secret
    restart: unless-stopped
    ports: ["127.0.0.1:9000:9000"]
    volumes: ["minio:/data"]

volumes:
  queen-1:
  queen-2:
  queen-3:
  minio:
