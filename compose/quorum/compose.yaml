# Three voters with a commit quorum, which fail over by themselves and know each other by host name.
# A failover rewrites a server's file, so each copies its file into its volume at the first start.
x-voter: &voter
  image: rekindle
  command: sh -c 'cp -n /etc/first.conf redis.conf && exec docker-entrypoint.sh redis.conf --replica-announce-ip $$(hostname)'
  healthcheck:
    # A server is ready only once it votes, so a rolling restart that waits for this check keeps the majority.
    test: wget -q -O /dev/null http://127.0.0.1:9121/readyz
    interval: 1s
    timeout: 3s
    start_period: 5m

# No voter may wait for another one's health: none is ready before all three run and the first has received QUORUM FOUND.
services:
  voter-1:
    <<: *voter
    container_name: voter-1
    hostname: voter-1
    volumes: ["./primary.conf:/etc/first.conf:ro", "voter-1:/data"]

  voter-2:
    <<: *voter
    container_name: voter-2
    hostname: voter-2
    volumes: ["./replica.conf:/etc/first.conf:ro", "voter-2:/data"]
    depends_on: [voter-1]

  voter-3:
    <<: *voter
    container_name: voter-3
    hostname: voter-3
    volumes: ["./replica.conf:/etc/first.conf:ro", "voter-3:/data"]
    depends_on: [voter-1]

volumes:
  voter-1:
  voter-2:
  voter-3:
