# A primary, two replicas and three sentinels, with Prometheus and Grafana. No exporter is needed.
x-rekindle: &rekindle
  image: rekindle
  environment:
    REKINDLE_EXTRA_FLAGS: --admin-port 9121 --admin-bind *

x-replica: &replica
  <<: *rekindle
  command: sh -c 'cp -n /etc/first.conf redis.conf && exec docker-entrypoint.sh redis.conf --replica-announce-ip $$(hostname)'
  volumes: ["../sentinel/replica.conf:/etc/first.conf:ro"]

x-sentinel: &sentinel
  <<: *rekindle
  command: sh -c 'cp -n /etc/first.conf sentinel.conf && exec docker-entrypoint.sh sentinel.conf --sentinel announce-ip $$(hostname)'
  volumes: ["../sentinel/sentinel.conf:/etc/first.conf:ro"]
  depends_on: [redis-master, redis-replica-1, redis-replica-2]

services:
  redis-master:
    <<: *replica
    container_name: redis-master
    hostname: redis-master
    volumes: ["../sentinel/primary.conf:/etc/first.conf:ro"]
  redis-replica-1: {<<: *replica, container_name: redis-replica-1, hostname: redis-replica-1}
  redis-replica-2: {<<: *replica, container_name: redis-replica-2, hostname: redis-replica-2}
  sentinel-1: {<<: *sentinel, container_name: sentinel-1, hostname: sentinel-1}
  sentinel-2: {<<: *sentinel, container_name: sentinel-2, hostname: sentinel-2}
  sentinel-3: {<<: *sentinel, container_name: sentinel-3, hostname: sentinel-3}

  prometheus:
    image: prom/prometheus
    ports: ["127.0.0.1:9090:9090"]
    volumes:
      - ./prometheus.yml:/etc/prometheus/prometheus.yml:ro
      - ../../deploy/prometheus/rules.yml:/etc/prometheus/rules.yml:ro
    depends_on: [sentinel-1, sentinel-2, sentinel-3]

  grafana:
    image: grafana/grafana
    ports: ["127.0.0.1:3000:3000"]
    environment:
      GF_AUTH_ANONYMOUS_ENABLED: "true"
    volumes:
      - ./datasource.yml:/etc/grafana/provisioning/datasources/prometheus.yml:ro
      - ./dashboards.yml:/etc/grafana/provisioning/dashboards/rekindle.yml:ro
      - ../../deploy/grafana/dashboards:/etc/grafana/dashboards:ro
    depends_on: [prometheus]
