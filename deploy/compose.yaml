# PostgreSQL, three NATS servers and two relays, to try them out. No port is published.
#
#   export POSTGRES_PASSWORD=$(openssl rand -hex 16)
#   docker compose -f deploy/compose.yaml up -d --build
#   docker compose -f deploy/compose.yaml exec relay postrider write --topic orders --payload 42
#   docker compose -f deploy/compose.yaml exec relay postrider status
name: postrider

x-postrider: &postrider
  build: {context: .., dockerfile: deploy/Dockerfile}
  environment:
    POSTRIDER_DATABASE: postgres://shop:${POSTGRES_PASSWORD:?}@postgres/shop
    POSTRIDER_BROKER: nats://nats-1,nats-2,nats-3?create_stream=true
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]

x-nats: &nats
  image: nats:2
  command: [--config, /etc/nats.conf]
  configs: [{source: nats, target: /etc/nats.conf}]

services:
  migrate:
    <<: *postrider
    command: [migrate, up]
    depends_on:
      postgres: {condition: service_healthy}

  relay:
    <<: *postrider
    deploy: {replicas: 2}
    restart: unless-stopped
    stop_grace_period: 30s
    healthcheck:
      test: [CMD, postrider, health]
      interval: 15s
      timeout: 15s
      start_period: 30s
    depends_on:
      migrate: {condition: service_completed_successfully}
      nats-1: {condition: service_started}
      nats-2: {condition: service_started}
      nats-3: {condition: service_started}

  postgres:
    image: postgres:17
    environment:
      POSTGRES_USER: shop
      POSTGRES_PASSWORD: ${POSTGRES_PASSWORD:?}
    volumes: ["postgres:/var/lib/postgresql/data"]
    healthcheck:
      # By TCP: the socket answers while the image still sets the database up.
      test: [CMD, pg_isready, --host=127.0.0.1, --username=shop]
      interval: 2s
      retries: 60

  nats-1:
    <<: *nats
    environment: {SERVER_NAME: nats-1}
    volumes: ["nats-1:/data"]

  nats-2:
    <<: *nats
    environment: {SERVER_NAME: nats-2}
    volumes: ["nats-2:/data"]

  nats-3:
    <<: *nats
    environment: {SERVER_NAME: nats-3}
    volumes: ["nats-3:/data"]

configs:
  nats:
    # The servers share a machine, so only a sync keeps their events through a power failure.
    content: |
      server_name: $$SERVER_NAME
      jetstream {store_dir: /data, sync_interval: always}
      cluster {name: postrider, port: 6222, routes: ["nats://nats-1:6222", "nats://nats-2:6222", "nats://nats-3:6222"]}

volumes:
  postgres:
  nats-1:
  nats-2:
  nats-3:
