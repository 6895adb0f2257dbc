# Three coordinators on one private network. `deploy/compose/up` writes the directory ./deployment with
# `quorate init`, builds the image and starts this file; `deploy/compose/down` ends it.
version: "3.7"

x-coordinator: &coordinator
  image: quorate:local
  command: ["coordinator", "run", "--config", "/etc/quorate/coordinator/coordinator.toml"]
  user: "${QUORATE_UID:-65532}"
  restart: on-failure
  stop_grace_period: 60s
  read_only: true
  cap_drop: ["ALL"]
  security_opt: ["no-new-privileges:true"]
  mem_limit: 512m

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
