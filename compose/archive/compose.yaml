# A server, and an archiver that stores each of its writes in a volume of its own.
services:
  redis:
    image: rekindle
    container_name: redis
    command: >-
      redis-server --group-name archive-example
      --appendonly yes --requirepass root
    environment: {REDISCLI_AUTH: root}
    volumes: ["redis:/data"]

  archiver:
    image: rekindle
    container_name: archiver
    command: rekindle archive run redis:6379 ${ARCHIVE:-/data/archive} --spool /data/spool
    user: redis
    restart: unless-stopped
    # A name without a value takes that of your shell, or of the file .env beside this one.
    environment:
      - REDISCLI_AUTH=root
      - AWS_ACCESS_KEY_ID
      - AWS_SECRET_ACCESS_KEY
      - AWS_REGION
      - AWS_ENDPOINT_URL
    volumes: ["archiver:/data"]
    depends_on: [redis]

volumes:
  redis:
  archiver:
