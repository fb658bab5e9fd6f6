# PostgreSQL, NATS and two relays, to try them out. No port is published.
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
    POSTRIDER_BROKER: nats://nats?create_stream=true
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]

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
      nats: {condition: service_started}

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

  nats:
    image: nats:2
    command: [--jetstream, --store_dir=/data]
    volumes: ["nats:/data"]

volumes:
  postgres:
  nats:
