# Postgres and three independent Redis nodes. Use this only for development, because Redis has no password and all nodes
# run on one machine.

x-redis: &redis
  image: redis:8
  # A node must remember its locks across a restart, and must never evict one.
  command: redis-server --appendonly yes --maxmemory-policy noeviction
  healthcheck:
    test: [CMD, redis-cli, ping]
    interval: 1s
    retries: 60

services:
  postgres:
    image: postgres:18
    environment:
      POSTGRES_USER: inventory
      POSTGRES_PASSWORD: inventory
      POSTGRES_DB: inventory
    volumes: ["./schema.sql:/docker-entrypoint-initdb.d/schema.sql:ro"]
    healthcheck:
      # Over TCP, because the temporary server that runs schema.sql already has a socket.
      test: [CMD, pg_isready, --host, localhost, --username, inventory]
      interval: 1s
      retries: 60
    ports: ["127.0.0.1:5434:5432"]

  redis-1:
    <<: *redis
    ports: ["127.0.0.1:6401:6379"]
  redis-2:
    <<: *redis
    ports: ["127.0.0.1:6402:6379"]
  redis-3:
    <<: *redis
    ports: ["127.0.0.1:6403:6379"]
