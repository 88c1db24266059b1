# One primary, two replicas and three sentinels that know each other by host name.
# A fail-over rewrites the files of sentinels and servers, so each copies its file into its volume at the first start.
x-server: &server
  image: rekindle
  command: sh -c 'cp -n /etc/first.conf redis.conf && exec docker-entrypoint.sh redis.conf --replica-announce-ip $$(hostname)'

x-sentinel: &sentinel
  image: rekindle
  command: sh -c 'cp -n /etc/first.conf sentinel.conf && exec docker-entrypoint.sh sentinel.conf --sentinel announce-ip $$(hostname)'
  depends_on: [redis-master, redis-replica-1, redis-replica-2]

services:
  redis-master:
    <<: *server
    container_name: redis-master
    hostname: redis-master
    volumes: ["./primary.conf:/etc/first.conf:ro", "redis-master:/data"]

  redis-replica-1:
    <<: *server
    container_name: redis-replica-1
    hostname: redis-replica-1
    volumes: ["./replica.conf:/etc/first.conf:ro", "redis-replica-1:/data"]
    depends_on: [redis-master]

  redis-replica-2:
    <<: *server
    container_name: redis-replica-2
    hostname: redis-replica-2
    volumes: ["./replica.conf:/etc/first.conf:ro", "redis-replica-2:/data"]
    depends_on: [redis-master]

  sentinel-1:
    <<: *sentinel
    container_name: sentinel-1
    hostname: sentinel-1
    volumes: ["./sentinel.conf:/etc/first.conf:ro", "sentinel-1:/data"]

  sentinel-2:
    <<: *sentinel
    container_name: sentinel-2
    hostname: sentinel-2
    volumes: ["./sentinel.conf:/etc/first.conf:ro", "sentinel-2:/data"]

  sentinel-3:
    <<: *sentinel
    container_name: sentinel-3
    hostname: sentinel-3
    volumes: ["./sentinel.conf:/etc/first.conf:ro", "sentinel-3:/data"]

volumes:
  redis-master:
  redis-replica-1:
  redis-replica-2:
  sentinel-1:
  sentinel-2:
  sentinel-3:
