# One primary and two replicas that speak only TLS, with clients and with each other. Run ./make-certificates first.
services:
  redis-master:
    image: rekindle
    container_name: redis-master
    command: redis-server /etc/redis.conf
    ports: ["127.0.0.1:6379:6379"]
    volumes: ["./redis.conf:/etc/redis.conf:ro", "./secrets/tls:/tls:ro", "redis-master:/data"]

  redis-replica-1:
    image: rekindle
    container_name: redis-replica-1
    command: redis-server /etc/redis.conf --replicaof redis-master 6379
    ports: ["127.0.0.1:6380:6379"]
    volumes: ["./redis.conf:/etc/redis.conf:ro", "./secrets/tls:/tls:ro", "redis-replica-1:/data"]
    depends_on: [redis-master]

  redis-replica-2:
    image: rekindle
    container_name: redis-replica-2
    command: redis-server /etc/redis.conf --replicaof redis-master 6379
    ports: ["127.0.0.1:6381:6379"]
    volumes: ["./redis.conf:/etc/redis.conf:ro", "./secrets/tls:/tls:ro", "redis-replica-2:/data"]
    depends_on: [redis-master]

volumes:
  redis-master:
  redis-replica-1:
  redis-replica-2:
