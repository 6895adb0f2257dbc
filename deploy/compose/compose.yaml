# A trial on one machine: three coordinators, a guarded etcd of three members, Prometheus and Alertmanager.
# `deploy/compose/up` writes ./deployment with `quorate init`, builds the images and starts this file;
# `deploy/compose/down` ends it. See docs/how-to/install.md.
version: "3.7"

x-service: &service
  user: "${QUORATE_UID:-65532}"
  restart: on-failure
  read_only: true
  cap_drop: ["ALL"]
  security_opt: ["no-new-privileges:true"]

x-coordinator: &coordinator
  <<: *service
  image: quorate:local
  command: ["coordinator", "run", "--config", "/etc/quorate/coordinator/coordinator.toml"]
  stop_grace_period: 60s
  mem_limit: 512m
  mem_reservation: 128m
  cpu_shares: 10240

# The agent starts etcd in its own container, behind the gate.
x-member: &member
  <<: *service
  image: quorate-etcd:local
  command: ["agent", "run", "--config", "/etc/quorate/agent/agent.toml"]
  init: true
  stop_grace_period: 60s

services:
  c1:
    <<: *coordinator
    volumes:
      - ./deployment/coordinator-1:/etc/quorate/coordinator:ro
      - ./deployment/coordinator-1/data:/etc/quorate/coordinator/data
    ports: ["127.0.0.1:7701:7700"]
  c2:
    <<: *coordinator
    volumes:
      - ./deployment/coordinator-2:/etc/quorate/coordinator:ro
      - ./deployment/coordinator-2/data:/etc/quorate/coordinator/data
    ports: ["127.0.0.1:7702:7700"]
  c3:
    <<: *coordinator
    volumes:
      - ./deployment/coordinator-3:/etc/quorate/coordinator:ro
      - ./deployment/coordinator-3/data:/etc/quorate/coordinator/data
    ports: ["127.0.0.1:7703:7700"]
  n1:
    <<: *member
    volumes: ["./deployment/agent-n1:/etc/quorate/agent"]
  n2:
    <<: *member
    volumes: ["./deployment/agent-n2:/etc/quorate/agent"]
  n3:
    <<: *member
    volumes: ["./deployment/agent-n3:/etc/quorate/agent"]
  prometheus:
    <<: *service
    image: "${PROMETHEUS_IMAGE:-prom/prometheus:v2.53.3}"
    command: ["--config.file=/etc/monitoring/prometheus.yml", "--storage.tsdb.path=/data"]
    volumes: ["./deployment/monitoring:/etc/monitoring:ro", "./deployment/prometheus:/data"]
    ports: ["127.0.0.1:${PROMETHEUS_PORT:-9090}:9090"]
  alertmanager:
    <<: *service
    image: "${ALERTMANAGER_IMAGE:-prom/alertmanager:v0.27.0}"
    command: ["--config.file=/etc/monitoring/alertmanager.yml", "--storage.path=/data", "--cluster.listen-address="]
    volumes: ["./deployment/monitoring:/etc/monitoring:ro", "./deployment/alertmanager:/data"]
    ports: ["127.0.0.1:${ALERTMANAGER_PORT:-9093}:9093"]
