# Fixed addresses inside the network, mapped ports for clients outside it. Everybody announces the host's address (see .env) and its
# mapped port, since that is what sentinels pass on to clients.
x-node: &node
  image: rekindle
  entrypoint: ["sh", "/etc/start.sh", "${HOST_IP}"]

services:
  redis-master:
    <<: *node
    container_name: redis-master
    command: primary 6379
    networks: { redis: { ipv4_address: 172.28.0.10 } }
    ports: ["${HOST_IP}:6379:6379"]
    volumes: ["./start.sh:/etc/start.sh:ro", "redis-master:/data"]

  redis-replica-1:
    <<: *node
    container_name: redis-replica-1
    command: replica 6380
    networks: { redis: { ipv4_address: 172.28.0.11 } }
    ports: ["${HOST_IP}:6380:6379"]
    volumes: ["./start.sh:/etc/start.sh:ro", "redis-replica-1:/data"]
    depends_on: [redis-master]

  redis-replica-2:
    <<: *node
    container_name: redis-replica-2
    command: replica 6381
    networks: { redis: { ipv4_address: 172.28.0.12 } }
    ports: ["${HOST_IP}:6381:6379"]
    volumes: ["./start.sh:/etc/start.sh:ro", "redis-replica-2:/data"]
    depends_on: [redis-master]

  sentinel-1:
    <<: *node
    container_name: sentinel-1
    command: sentinel 26379
    networks: { redis: { ipv4_address: 172.28.0.13 } }
    ports: ["${HOST_IP}:26379:26379"]
    volumes: ["./start.sh:/etc/start.sh:ro", "sentinel-1:/data"]
    depends_on: [redis-replica-1, redis-replica-2]

  sentinel-2:
    <<: *node
    container_name: sentinel-2
    command: sentinel 26380
    networks: { redis: { ipv4_address: 172.28.0.14 } }
    ports: ["${HOST_IP}:26380:26379"]
    volumes: ["./start.sh:/etc/start.sh:ro", "sentinel-2:/data"]
    depends_on: [redis-replica-1, redis-replica-2]

  sentinel-3:
    <<: *node
    container_name: sentinel-3
    command: sentinel 26381
    networks: { redis: { ipv4_address: 172.28.0.15 } }
    ports: ["${HOST_IP}:26381:26379"]
    volumes: ["./start.sh:/etc/start.sh:ro", "sentinel-3:/data"]
    depends_on: [redis-replica-1, redis-replica-2]

networks:
  redis:
    ipam:
      config: [{ subnet: 172.28.0.0/24 }]

volumes:
  redis-master:
  redis-replica-1:
  redis-replica-2:
  sentinel-1:
  sentinel-2:
  sentinel-3:
