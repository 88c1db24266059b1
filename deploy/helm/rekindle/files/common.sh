# shellcheck shell=sh disable=SC2034,SC2154
# What the pods' scripts share. The chart's file `settings` gives layout, name, domain, pods, shards, primary_name, sharing, secret and tls.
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

digest() { sha256sum | cut -d' ' -f1; }

# follow_secret FILE PORT keeps the password for this container's logins in FILE. PORT is that of its own process.
# The kubelets bring a new password to the pods at different times. So the first pod that sees it adds it everywhere, and only then uses
# it. A pod keeps the password of its start, which its probes have, until its next start.
follow_secret() {
  # The reader drops one newline, and the password may end in one.
  printf '%s\n' "$REDISCLI_AUTH" | replace "$1"
  # The file and the variable may differ, if the Secret has just changed.
  seen=$(digest <"$secret")
  (
    accepted=
    while sleep 1; do
      { cat "$secret" >"$1.seen" && [ -s "$1.seen" ]; } || continue
      now=$(digest <"$1.seen")
      if [ "$now" != "$accepted" ]; then
        [ "$(ask 127.0.0.1 -p "$2" acl setuser default "#$now")" = OK ] || continue
        accepted=$now
      fi
      [ "$now" != "$seen" ] || continue
      for host in "$self" $(others); do
        ask "$host" acl setuser default "#$now" >/dev/null || true
        [ "$layout" != sentinel ] || ask "$host" -p 26379 acl setuser default "#$now" >/dev/null || true
      done
      { cat "$1.seen" && echo; } | replace "$1"
      seen=$now
      echo "The Secret has a new password, which is in use now. The old one works until the pods are restarted."
    done
  ) &
}

if [ -z "$REDISCLI_AUTH" ]; then
  echo "The password in the Secret is empty." >&2
  exit 1
fi
