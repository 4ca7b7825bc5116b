# A cluster to try out, with everything around it: `docker compose up --build`, or `docker compose up` with an image that
# is there already. Every port is open on this machine only.
#
#   nodes        http://127.0.0.1:8001, 8002, 8003
#   Prometheus   http://127.0.0.1:9090
#   Grafana      http://127.0.0.1:3000
#
# The nodes archive into a volume that they share; packaging/compose/s3.env switches to a bucket.
#
# The secrets are known to everybody who has read this file: set your own in the environment or in a file `.env` before
# anybody else reaches these machines. All nodes are on one machine here, so it is no cluster to rely on.

x-node: &node
  image: ${SCRIBE_IMAGE:-scribe-ledger}
  # node1 builds or pulls the image for all.
  pull_policy: never
  restart: on-failure
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  # Longer than limits.shutdown_timeout, so that a node can hand leadership over and finish what it has begun.
  stop_grace_period: 1m
  depends_on:
    bucket: {condition: service_completed_successfully, required: false}

x-settings: &settings
  SCRIBE_CLUSTER_SECRET: ${SCRIBE_CLUSTER_SECRET:-example secret, replace me}
  SCRIBE_CLUSTER_PEERS: node1:9001,node2:9001,node3:9001
  SCRIBE_CLUSTER_BOOTSTRAP_EXPECT: 3
  SCRIBE_NETWORK_RAFT_LISTEN_ADDR: 0.0.0.0
  # Reads under any name but these and localhost are refused, so that no web page reaches the nodes by DNS rebinding.
  SCRIBE_SECURITY_ALLOWED_HOSTS: node1,node2,node3,${ALLOWED_HOSTS:-}
  SCRIBE_STORAGE_ARCHIVE_DIR: ${ARCHIVE_DIR-/archive}
  SCRIBE_STORAGE_S3_BUCKET: ${S3_BUCKET:-}
  SCRIBE_STORAGE_S3_ENDPOINT: ${S3_BUCKET:+http://s3:9000}
  SCRIBE_STORAGE_S3_PATH_STYLE: "true"
  SCRIBE_STORAGE_TIERING_MAX_LAG_SECS: 60
  AWS_ACCESS_KEY_ID: &s3-user ${S3_USER:-scribe-ledger}
  AWS_SECRET_ACCESS_KEY: &s3-password ${S3_PASSWORD:-example password, replace me}

services:
  node1:
    <<: *node
    build: .
    pull_policy: missing
    environment:
      <<: *settings
      SCRIBE_NODE_ID: 1
      SCRIBE_NETWORK_ADVERTISE_RAFT_ADDR: node1:9001
    ports: ["127.0.0.1:8001:8001"]
    volumes: ["node1:/data", "archive:/archive"]

  node2:
    <<: *node
    environment:
      <<: *settings
      SCRIBE_NODE_ID: 2
      SCRIBE_NETWORK_ADVERTISE_RAFT_ADDR: node2:9001
    ports: ["127.0.0.1:8002:8001"]
    volumes: ["node2:/data", "archive:/archive"]

  node3:
    <<: *node
    environment:
      <<: *settings
      SCRIBE_NODE_ID: 3
      SCRIBE_NETWORK_ADVERTISE_RAFT_ADDR: node3:9001
    ports: ["127.0.0.1:8003:8001"]
    volumes: ["node3:/data", "archive:/archive"]

  # The last image that MinIO has published. Its registry may ask for a login: S3_IMAGE names another copy.
  s3:
    profiles: [s3]
    image: &minio ${S3_IMAGE:-quay.io/minio/minio:RELEASE.2025-09-07T16-13-09Z}
    restart: on-failure
    command: [server, /data]
    environment: &s3
      MINIO_ROOT_USER: *s3-user
      MINIO_ROOT_PASSWORD: *s3-password
    volumes: ["s3:/data"]
    healthcheck:
      test: [CMD, mc, ready, local]
      interval: 2s
      timeout: 5s
      retries: 30

  # Makes the bucket, and ends.
  bucket:
    profiles: [s3]
    image: *minio
    environment: *s3
    depends_on:
      s3: {condition: service_healthy}
    entrypoint: [sh, -c]
    command:
      - mc alias set s3 http://s3:9000 "$$MINIO_ROOT_USER" "$$MINIO_ROOT_PASSWORD" && mc mb --ignore-existing s3/${S3_BUCKET:-ledger}

  prometheus:
    image: prom/prometheus:v3.15.1
    restart: on-failure
    ports: ["127.0.0.1:9090:9090"]
    volumes:
      - ./packaging/compose/prometheus.yml:/etc/prometheus/prometheus.yml:ro
      - ./packaging/monitoring/alerts.yml:/etc/prometheus/alerts.yml:ro
      - ${PROMETHEUS_KEY_FILE:-./packaging/compose/no-key}:/etc/prometheus/scribe.key:ro
      - prometheus:/prometheus

  # Shows its dashboards to everybody who reaches the port, and lets nobody change them.
  grafana:
    image: grafana/grafana:13.3.3
    restart: on-failure
    ports: ["127.0.0.1:3000:3000"]
    environment:
      GF_AUTH_ANONYMOUS_ENABLED: "true"
      GF_AUTH_DISABLE_LOGIN_FORM: "true"
      GF_DASHBOARDS_DEFAULT_HOME_DASHBOARD_PATH: /dashboards/scribe-ledger.json
    volumes:
      - ./packaging/compose/grafana-datasources.yml:/etc/grafana/provisioning/datasources/scribe-ledger.yml:ro
      - ./packaging/compose/grafana-dashboards.yml:/etc/grafana/provisioning/dashboards/scribe-ledger.yml:ro
      - ./packaging/monitoring/dashboard.json:/dashboards/scribe-ledger.json:ro

volumes:
  node1:
  node2:
  node3:
  archive:
  s3:
  prometheus:
