# One primary and two replicas, with their options and passwords in mounted files.
services:
  redis-master:
    image: rekindle
    container_name: redis-master
    command: ["redis-server", "/usr/local/etc/redis/redis.conf"]
    ports: ["127.0.0.1:6379:6379"]
    volumes: ["./primary.conf:/usr/local/etc/redis/redis.conf:ro", "redis-master:/data"]

  redis-replica-1:
    image: rekindle
    container_name: redis-replica-1
    command: ["redis-server", "/usr/local/etc/redis/redis.conf"]
    ports: ["127.0.0.1:6380:6379"]
    volumes: ["./replica.conf:/usr/local/etc/redis/redis.conf:ro", "redis-replica-1:/data"]
    depends_on: [redis-master]

  redis-replica-2:
    image: rekindle
    container_name: redis-replica-2
    command: ["redis-server", "/usr/local/etc/redis/redis.conf"]
    ports: ["127.0.0.1:6381:6379"]
    volumes: ["./replica.conf:/usr/local/etc/redis/redis.conf:ro", "redis-replica-2:/data"]
    depends_on: [redis-master]

volumes:
  redis-master:
  redis-replica-1:
  redis-replica-2:
