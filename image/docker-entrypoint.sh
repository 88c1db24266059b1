#!/bin/sh
# What compose files and volumes made for the official Redis and Valkey images rely on. docs/install.md lists the rules.
set -euf

case ${1--} in
  -* | *.conf) set -- redis-server "$@" ;;
esac
case $1 in
  redis-* | valkey-* | rekindle-*) role=${1#*-} ;;
  rekindle) role=${2-} ;;
  *) role= ;;
esac

# Any other mask is somebody's choice.
case $(umask) in
  0022) umask 0077 ;;
esac

case $role in
  server | sentinel) set -- "$@" ${REDIS_EXTRA_FLAGS-} ${VALKEY_EXTRA_FLAGS-} ${REKINDLE_EXTRA_FLAGS-} ;;
esac

# redis-sentinel stays root: it rewrites a mounted file, which usually belongs to a user of the host.
if [ "$role" != server ] || [ "$(id -u)" != 0 ]; then
  exec "$@"
fi

capabilities=0x$(awk '$1 == "CapEff:" { print $2 }' /proc/self/status)
setgid_and_setuid=0xc0
if [ $((capabilities & setgid_and_setuid)) != $((setgid_and_setuid)) ]; then
  echo "Staying uid 0: changing the user takes the capabilities SETUID and SETGID. Choose one with --user." >&2
  exec "$@"
fi

# -h, since a link in a volume may point anywhere. A file that is mounted read-only is no reason not to start, and the server says
# so itself if it can't write its data.
if [ "$PWD" != / ]; then
  find . ! -user redis -exec chown -h redis:redis {} + || true
fi
# With no namespace named, nsenter only changes the ids. BusyBox's setpriv can't, and its su changes the environment.
exec nsenter -F -S 999 -G 999 -- "$@"
