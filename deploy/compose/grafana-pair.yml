# Highly available Grafana: two instances behind a load balancer with sticky sessions. Both store users, dashboards and
# sessions in one PostgreSQL. Everything else is as in compose.yml:
#
#   docker compose --file compose.yml --file grafana-pair.yml up --detach

services:
  # The load balancer publishes the port.
  grafana:
    ports: !reset []
    environment: &environment
      GF_DATABASE_TYPE: postgres
      GF_DATABASE_HOST: postgres:5432
      GF_DATABASE_NAME: grafana
      GF_DATABASE_USER: grafana
      GF_DATABASE_PASSWORD: ${POSTGRES_PASSWORD:?write POSTGRES_PASSWORD into .env}
      # Encrypts the passwords of data sources, so both need the same.
      GF_SECURITY_SECRET_KEY: ${GRAFANA_SECRET_KEY:?write GRAFANA_SECRET_KEY into .env}
      # Both evaluate Grafana-managed alert rules, and notifications are deduplicated.
      GF_UNIFIED_ALERTING_HA_LISTEN_ADDRESS: 0.0.0.0:9094
      GF_UNIFIED_ALERTING_HA_PEERS: grafana:9094,grafana-b:9094
    depends_on: &depends_on
      postgres:
        condition: service_healthy

  grafana-b:
    extends:
      file: compose.yml
      service: grafana
    ports: !reset []
    environment: *environment
    depends_on: *depends_on
    volumes:
      - grafana-b:/var/lib/grafana

  balancer:
    image: haproxy:3.2-alpine
    restart: unless-stopped
    ports:
      - ${BIND_ADDRESS:-127.0.0.1}:3001:3000
    volumes:
      - ./haproxy.cfg:/usr/local/etc/haproxy/haproxy.cfg:ro
    depends_on: [grafana, grafana-b]

  postgres:
    image: postgres:17-alpine
    restart: unless-stopped
    environment:
      POSTGRES_DB: grafana
      POSTGRES_USER: grafana
      POSTGRES_PASSWORD: ${POSTGRES_PASSWORD:?write POSTGRES_PASSWORD into .env}
    volumes:
      - postgres:/var/lib/postgresql/data
    healthcheck:
      test: [CMD, pg_isready, --username=grafana, --dbname=grafana]
      interval: 5s

volumes:
  grafana-b:
  postgres:
