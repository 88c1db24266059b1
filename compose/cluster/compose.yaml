# Three primaries with a replica each. The nodes reach each other by IP address, so each has a fixed one.
# A node's volume holds its data and its nodes.conf, which has its id.
x-node: &node
  image: rekindle
  command: redis-server /etc/redis.conf
  environment: { REDISCLI_AUTH: root }

services:
  node-1:
    <<: *node
    container_name: node-1
    networks: { cluster: { ipv4_address: 172.29.0.11 } }
    volumes: ["./redis.conf:/etc/redis.conf:ro", "node-1:/data"]

  node-2:
    <<: *node
    container_name: node-2
    networks: { cluster: { ipv4_address: 172.29.0.12 } }
    volumes: ["./redis.conf:/etc/redis.conf:ro", "node-2:/data"]

  node-3:
    <<: *node
    container_name: node-3
    networks: { cluster: { ipv4_address: 172.29.0.13 } }
    volumes: ["./redis.conf:/etc/redis.conf:ro", "node-3:/data"]

  node-4:
    <<: *node
    container_name: node-4
    networks: { cluster: { ipv4_address: 172.29.0.14 } }
    volumes: ["./redis.conf:/etc/redis.conf:ro", "node-4:/data"]

  node-5:
    <<: *node
    container_name: node-5
    networks: { cluster: { ipv4_address: 172.29.0.15 } }
    volumes: ["./redis.conf:/etc/redis.conf:ro", "node-5:/data"]

  node-6:
    <<: *node
    container_name: node-6
    networks: { cluster: { ipv4_address: 172.29.0.16 } }
    volumes: ["./redis.conf:/etc/redis.conf:ro", "node-6:/data"]

networks:
  cluster:
    ipam:
      config: [{ subnet: 172.29.0.0/24 }]

volumes:
  node-1:
  node-2:
  node-3:
  node-4:
  node-5:
  node-6:
