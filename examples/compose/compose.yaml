# A trial cluster on one machine: three nodes and a worker. See README.md.
name: weir

x-node: &node
  image: ${WEIR_IMAGE:-weir:dev}
  depends_on:
    certificates:
      condition: service_completed_successfully
  restart: unless-stopped
  stop_grace_period: 30s # a leader hands leadership over first
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  environment: # each flag of weir server has a variable like these
    WEIR_DATA_DIR: /var/lib/weir/data
    WEIR_TLS_DIR: /var/lib/weir/tls
    WEIR_BOOTSTRAP_EXPECT: "3"
    WEIR_JOIN: n1:7000,n2:7000,n3:7000

services:
  n1:
    <<: *node
    command: server --advertise n1:7000
    volumes: ["n1:/var/lib/weir"]
  n2:
    <<: *node
    command: server --advertise n2:7000
    volumes: ["n2:/var/lib/weir"]
  n3:
    <<: *node
    command: server --advertise n3:7000
    volumes: ["n3:/var/lib/weir"]

  worker:
    build: &tools # weir and the tools for builds
      context: .
      args:
        WEIR_IMAGE: ${WEIR_IMAGE:-weir:dev}
        BASE: ${BASE:-buildpack-deps:stable-scm}
    hostname: w1
    command: >-
      worker --connect /var/lib/weir/worker.cap --state-dir /var/lib/weir/state --work-dir /var/lib/weir/work
      --slots 4 --allow-command --job-user nobody --isolate
    depends_on:
      capabilities:
        condition: service_completed_successfully
    restart: unless-stopped
    stop_grace_period: 10m # running builds end first
    volumes: ["worker:/var/lib/weir"]

  # docker compose run --rm weir status
  weir:
    image: ${WEIR_IMAGE:-weir:dev}
    profiles: [client]
    environment:
      WEIR_CAPABILITY: /var/lib/weir/admin.cap
    volumes: ["client:/var/lib/weir:ro"]
    read_only: true
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]

  # These two services create missing certificates and capabilities, then exit.
  certificates:
    build: *tools
    entrypoint: [/setup, certificates]
    volumes: ["./setup:/setup:ro", "ca:/ca", "n1:/n1", "n2:/n2", "n3:/n3"]
  capabilities:
    build: *tools
    entrypoint: [/setup, capabilities]
    depends_on: [n1, n2, n3]
    volumes: ["./setup:/setup:ro", "n1:/n1:ro", "client:/client", "worker:/worker"]

volumes: # one for each service, so that no service sees another's secrets
  ca:
  n1:
  n2:
  n3:
  worker:
  client:
