# The servers of the service in Docker. Run `docker compose up -d --wait`, then
#   DATABASE_URL=postgres://shop:shop@localhost:5433/shop QUEUE_URL=redis://localhost:6390 WAREHOUSE_URL=http://localhost:6394 \
#   QUORLOCK_NODES=redis://localhost:6391,redis://localhost:6392,redis://localhost:6393 npm start
# Use this only for development, because Redis has no password. The ports are bound to localhost.

x-redis-health: &redis-health
  test: ["CMD", "redis-cli", "ping"]
  interval: 1s
  timeout: 1s
  retries: 60

x-lock-node: &lock-node
  image: redis:8
  healthcheck: *redis-health
  # A node that keeps its data when it restarts remembers its locks.
  command: redis-server --appendonly yes --maxmemory-policy noeviction

services:
  postgres:
    image: postgres:18
    environment:
      POSTGRES_USER: shop
      POSTGRES_PASSWORD: shop
      POSTGRES_DB: shop
    healthcheck:
      # Over TCP, because the temporary server that creates the database already has a socket.
      test: ["CMD", "pg_isready", "--host", "localhost", "--username", "shop", "--dbname", "shop"]
      interval: 1s
      timeout: 1s
      retries: 60
    ports: ["127.0.0.1:5433:5432"]

  # This Redis is only for BullMQ, and is not a lock node.
  queue:
    image: redis:8
    healthcheck: *redis-health
    command: redis-server --appendonly yes --maxmemory-policy noeviction
    ports: ["127.0.0.1:6390:6379"]

  warehouse:
    image: node:26-alpine
    volumes: ["./warehouse:/warehouse:ro"]
    command: node /warehouse/main.mjs
    init: true # so that it ends when it is told to
    ports: ["127.0.0.1:6394:3000"]

  lock-1:
    <<: *lock-node
    ports: ["127.0.0.1:6391:6379"]
  lock-2:
    <<: *lock-node
    ports: ["127.0.0.1:6392:6379"]
  lock-3:
    <<: *lock-node
    ports: ["127.0.0.1:6393:6379"]
