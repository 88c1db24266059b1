# shellcheck shell=sh disable=SC2034,SC2154
# What the pods' scripts share. The chart's file `settings` gives layout, name, domain, pods, shards, primary_name and tls.
set -eu
umask 077
# shellcheck source=/dev/null
. /etc/rekindle/settings
ordinal=${POD_NAME##*-}
self=$POD_NAME.$domain
# Process 1 ignores signals for which it has no handler.
trap 'exit 0' TERM

host_of() { echo "$name-$1.$domain"; }

others() {
  for number in $(seq 0 $((pods - 1))); do
    [ "$number" = "$ordinal" ] || host_of "$number"
  done
}

# ask HOST COMMAND… prints the server's answer, or nothing.
ask() {
  # shellcheck disable=SC2086
  { timeout 3 redis-cli $tls --raw -h "$@" | tr -d '\r'; } 2>/dev/null
}

# Prints the first of these hosts that is a primary.
find_primary() {
  for host; do
    if ask "$host" info replication | grep -qx role:master; then echo "$host" && return; fi
  done
}

# Logs a line, unless it is the same as the last one.
say() {
  [ "$*" = "${said-}" ] || echo "$*"
  said=$*
}

# Any text as one word of a configuration file.
quoted() { printf '"%s"' "$(printf %s "$1" | od -An -v -tx1 | tr -d '\n' | sed 's/ /\\x/g')"; }

# Replaces a file with the input. A crash leaves the old file or the new one.
replace() {
  cat >"$1.new"
  sync "$1.new"
  mv "$1.new" "$1"
}

if [ -z "$REDISCLI_AUTH" ]; then
  echo "The password in the Secret is empty." >&2
  exit 1
fi
