# start.sh HOST_IP primary|replica|sentinel MAPPED_PORT
# Writes the node's file at its first start only: from then on, fail-overs keep it up to date.
set -eu
host=$1 role=$2 port=$3 password=root

if [ "$role" = sentinel ]; then
  [ -e sentinel.conf ] || cat >sentinel.conf <<END
group-name addresses-example
requirepass $password
sentinel announce-ip $host
sentinel announce-port $port
sentinel monitor mymaster $host 6379 2
sentinel auth-pass mymaster $password
sentinel down-after-milliseconds mymaster 1000
sentinel failover-timeout mymaster 5000
END
  exec docker-entrypoint.sh sentinel.conf --sentinel
fi

[ -e redis.conf ] || cat >redis.conf <<END
group-name addresses-example
appendonly yes
requirepass $password
masterauth $password
replica-announce-ip $host
replica-announce-port $port
$([ "$role" = primary ] || echo "replicaof $host 6379")
END
exec docker-entrypoint.sh redis.conf
