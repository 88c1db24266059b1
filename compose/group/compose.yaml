# A group of three from the output of `rekindle init`, which must run first: see README.md.
x-machine: &machine
  image: rekindle
  # The server runs as the user redis, who cannot read the host's secrets. So each start makes a copy for that user.
  command: sh -c 'cp -R /machine/. /etc/rekindle && chown -R redis /etc/rekindle && exec docker-entrypoint.sh /etc/rekindle/rekindle.conf'
  # `rekindle group restart` only stops a server, and relies on this.
  restart: always
  # A primary hands over before it stops.
  stop_grace_period: 1m

services:
  db1:
    <<: *machine
    container_name: db1
    hostname: db1
    volumes: ["./shop/db1:/machine:ro", "db1:/data"]

  db2:
    <<: *machine
    container_name: db2
    hostname: db2
    volumes: ["./shop/db2:/machine:ro", "db2:/data"]

  db3:
    <<: *machine
    container_name: db3
    hostname: db3
    volumes: ["./shop/db3:/machine:ro", "db3:/data"]

  # Makes the group look like one server. It shares no network stack with the application, because a restart of
  # the container that owns one would cut the other off. Publish no port of it: the way to the proxy is not encrypted.
  proxy:
    image: rekindle
    container_name: proxy
    # Each start gives the application its URL, with this service as the host.
    command: >-
      sh -c 'sed "s/@.*/@proxy:6378/" /app/url >/proxy/new && chmod a+r /proxy/new && mv /proxy/new /proxy/url
      && cp -R /app/. /etc/rekindle && chown -R redis /etc/rekindle /data
      && exec gosu redis rekindle proxy /etc/rekindle --dir /data --bind 0.0.0.0 --port 6378 --shutdown-timeout 20'
    restart: always
    stop_grace_period: 30s
    # /readyz would hold the application back until the group is founded.
    healthcheck: {test: [CMD, wget, "-Y", "off", -qO, /dev/null, "http://127.0.0.1:6377/healthz"], interval: 2s}
    depends_on: [db1, db2, db3]
    volumes: ["./shop/app:/app:ro", "proxy:/data", "url:/proxy"]

  # Stands in for your application, which needs nothing but the URL in /proxy/url.
  app:
    image: rekindle
    container_name: app
    user: "1000"
    command: tail -f /dev/null
    stop_signal: SIGKILL
    healthcheck: {disable: true}
    # Compose starts it after the proxy, and stops it first. So a worker can still put its jobs back.
    depends_on: {proxy: {condition: service_healthy}}
    volumes: ["url:/proxy:ro"]

  # The operator's machine. Only this container has the admin directory.
  admin:
    image: rekindle
    container_name: admin
    command: tail -f /dev/null
    stop_signal: SIGKILL
    healthcheck: {disable: true}
    environment: {REKINDLE_GROUP: /shop/admin}
    volumes: ["./shop:/shop"]

volumes:
  db1:
  db2:
  db3:
  proxy:
  url:
