# One primary and two replicas, with their options on the command line.
services:
  redis-master:
    image: rekindle
    container_name: redis-master
    command: >-
      redis-server --group-name replicas-example
      --appendonly yes --requirepass root
    ports: ["127.0.0.1:6379:6379"]
    volumes: ["redis-master:/data"]
    healthcheck:
      test: redis-cli -a root ping | grep PONG
      interval: 1s
      start_period: 5m

  redis-replica-1:
    image: rekindle
    container_name: redis-replica-1
    command: >-
      redis-server --group-name replicas-example
      --appendonly yes --requirepass root --replicaof redis-master 6379 --masterauth root
    ports: ["127.0.0.1:6380:6379"]
    volumes: ["redis-replica-1:/data"]
    depends_on:
      redis-master: { condition: service_healthy }

  redis-replica-2:
    image: rekindle
    container_name: redis-replica-2
    command: >-
      redis-server --group-name replicas-example
      --appendonly yes --requirepass root --replicaof redis-master 6379 --masterauth root
    ports: ["127.0.0.1:6381:6379"]
    volumes: ["redis-replica-2:/data"]
    depends_on:
      redis-master: { condition: service_healthy }

volumes:
  redis-master:
  redis-replica-1:
  redis-replica-2:
