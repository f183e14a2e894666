# Varve in place of Prometheus and Alertmanager, with Grafana and an S3 server for old samples.
#
#   cp example.env .env    # and fill in the passwords
#   docker compose up --detach
#
#   http://localhost:9090   Prometheus' API and links
#   http://localhost:9093   Alertmanager's API, for amtool and other Prometheus servers
#   http://localhost:3001   Grafana
#
# Other containers of this network reach Varve at http://varve:9009. To use your existing configuration, put your
# prometheus.yml and alertmanager.yml into config/. docs/operations/install.md has more.

name: varve

services:
  varve:
    image: varve
    build:
      context: ../..
      dockerfile: deploy/docker/Dockerfile
    restart: unless-stopped
    # All map to the same port of the node, which serves every API.
    ports:
      - ${BIND_ADDRESS:-127.0.0.1}:9090:9009
      - ${BIND_ADDRESS:-127.0.0.1}:9093:9009
    environment:
      VARVE_CONFIG_FILE: /etc/varve/prometheus.yml
      VARVE_ALERTMANAGER_CONFIG_FILE: /etc/varve/alertmanager.yml
      VARVE_CONFIG_AUTO_RELOAD: "true"
      VARVE_WEB_ENABLE_ADMIN_API: ${ADMIN_API:-false}
      VARVE_WEB_EXTERNAL_URL: ${VARVE_URL:-http://localhost:9090}
      VARVE_STORAGE_RETENTION_TIME: ${RETENTION:-15d}
      VARVE_ARCHIVE_URL: s3://varve?endpoint=http://s3:8333
      AWS_ACCESS_KEY_ID: varve
      AWS_SECRET_ACCESS_KEY: ${S3_PASSWORD:?write S3_PASSWORD into .env}
    volumes:
      - varve:/data
      # For `varve import`, whose temporary files can be too large for memory.
      - tmp:/tmp
      - ./config:/etc/varve:ro
      - ../rules:/usr/share/varve/rules:ro
    # The image of `cargo xtask dist` has none. Without CMD, Docker would look for a shell.
    healthcheck:
      test: [CMD, /usr/bin/varve, check, ready]
      interval: 10s
      timeout: 6s
      start_period: 10m
    # Allows time for the final checkpoint. Without it, the next start takes longer.
    stop_grace_period: 5m
    read_only: true
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]

  # Runs only on request: docker compose run --rm backup. Needs ADMIN_API=true in .env.
  backup:
    image: varve
    profiles: [backup]
    command: [backup, /data, --url=http://varve:9009/prometheus]
    volumes:
      # A new volume gets the owner of the image's /data, so Varve can write to it.
      - ${BACKUP_DIRECTORY:-backups}:/data
    read_only: true
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]

  # Varve starts without it, and keeps all samples until it answers.
  s3:
    image: chrislusf/seaweedfs:4.18
    restart: unless-stopped
    command:
      - server
      - -ip=s3
      - -ip.bind=0.0.0.0
      - -filer
      - -s3
      - -master.volumePreallocate=false
    environment:
      AWS_ACCESS_KEY_ID: varve
      AWS_SECRET_ACCESS_KEY: ${S3_PASSWORD:?write S3_PASSWORD into .env}
    volumes:
      - s3:/data

  # Creates the bucket unless it exists, and exits. `weed shell` exits with 0 even if the server is not ready, so only the list of
  # buckets shows success.
  bucket:
    image: chrislusf/seaweedfs:4.18
    restart: on-failure
    depends_on: [s3]
    entrypoint: [/bin/sh, -c]
    command:
      - |
        until echo s3.bucket.list | weed shell -master=s3:9333 | grep -E '^[> ]*varve[[:space:]]'; do
          echo s3.bucket.create -name varve | weed shell -master=s3:9333
          sleep 1
        done

  grafana:
    image: grafana/grafana:12.3.0
    restart: unless-stopped
    ports:
      - ${BIND_ADDRESS:-127.0.0.1}:3001:3000
    environment:
      GF_SERVER_ROOT_URL: ${GRAFANA_URL:-http://localhost:3001}
      GF_SECURITY_ADMIN_USER: ${GRAFANA_USER:-admin}
      GF_SECURITY_ADMIN_PASSWORD: ${GRAFANA_PASSWORD:?write GRAFANA_PASSWORD into .env}
      GF_ANALYTICS_REPORTING_ENABLED: "false"
      # Any provider of OAuth2, such as Keycloak, Authentik or Entra ID.
      GF_AUTH_GENERIC_OAUTH_ENABLED: ${OAUTH_ENABLED:-false}
      GF_AUTH_GENERIC_OAUTH_NAME: ${OAUTH_NAME:-OAuth}
      GF_AUTH_GENERIC_OAUTH_CLIENT_ID: ${OAUTH_CLIENT_ID:-}
      GF_AUTH_GENERIC_OAUTH_CLIENT_SECRET: ${OAUTH_CLIENT_SECRET:-}
      GF_AUTH_GENERIC_OAUTH_AUTH_URL: ${OAUTH_AUTH_URL:-}
      GF_AUTH_GENERIC_OAUTH_TOKEN_URL: ${OAUTH_TOKEN_URL:-}
      GF_AUTH_GENERIC_OAUTH_API_URL: ${OAUTH_API_URL:-}
      GF_AUTH_GENERIC_OAUTH_SCOPES: ${OAUTH_SCOPES:-openid profile email}
      GF_AUTH_GENERIC_OAUTH_ROLE_ATTRIBUTE_PATH: ${OAUTH_ROLE_ATTRIBUTE_PATH:-}
      GF_AUTH_GENERIC_OAUTH_USE_PKCE: "true"
      # Where the provisioned data sources find Varve. /prometheus is served whatever path the external URL has.
      VARVE_URL: http://varve:9009/prometheus
    volumes:
      - grafana:/var/lib/grafana
      - ../grafana/provisioning:/etc/grafana/provisioning:ro
      - ../grafana/dashboards:/etc/grafana/dashboards:ro

volumes:
  varve:
  tmp:
  s3:
  backups:
  grafana:
