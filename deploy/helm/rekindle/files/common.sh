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

# A quorum changes its size without a restart, so this reads the number again.
others() {
  count=$(sed -n 's/^pods=//p' /etc/rekindle/settings)
  for number in $(seq 0 $((count - 1))); do
    [ "$number" = "$ordinal" ] || host_of "$number"
  done
}

# ask HOST COMMAND… prints the server's answer, or nothing.
ask() {
  # shellcheck disable=SC2086
  { timeout 3 redis-cli $tls $login --raw -h "$@" | tr -d '\r'; } 2>/dev/null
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

# Prints the token of the admin port. An empty one would open the port, so a random one takes its place.
admin_token() {
  case ${ADMIN_TOKEN-} in
    *[![:space:]]*) printf %s "$ADMIN_TOKEN" ;;
    *)
      echo "The Secret has no key admin.token, so the admin port answers only probes." >&2
      head -c 32 /dev/urandom | digest
      ;;
  esac
}

digest() { sha256sum | cut -d' ' -f1; }

# Prints a user's password as the Secret has it now. The files of `rekindle init` end in a newline, which is no part of the password.
password_of() {
  if [ "$1" = default ]; then cat "$secret"; else tr -d '\r\n' <"/etc/rekindle-auth/$1.password"; fi
}

# follow_secret USER FILE PORT keeps the user's password in FILE, for this container's logins. PORT is that of its own process.
# The kubelets bring a new password to the pods at different times. So the first pod that sees it adds it everywhere, and only then uses
# it. A pod keeps the password of its start, which its probes have, until its next start.
follow_secret() {
  # The reader drops one newline, and the password may end in one.
  [ "$1" != default ] || printf '%s\n' "$REDISCLI_AUTH" | replace "$2"
  # The file and the variable may differ, if the Secret has just changed.
  seen=$(password_of "$1" | digest)
  (
    accepted=
    while sleep 3; do
      { password_of "$1" >"$2.seen" && [ -s "$2.seen" ]; } || continue
      now=$(digest <"$2.seen")
      if [ "$now" != "$accepted" ]; then
        [ "$(ask 127.0.0.1 -p "$3" acl setuser "$1" "#$now")" = OK ] || continue
        accepted=$now
      fi
      [ "$now" != "$seen" ] || continue
      for host in "$self" $(others); do
        ask "$host" acl setuser "$1" "#$now" >/dev/null || true
        [ "$layout" != sentinel ] || ask "$host" -p 26379 acl setuser "$1" "#$now" >/dev/null || true
      done
      { cat "$2.seen" && echo; } | replace "$2"
      seen=$now
      echo "The Secret has a new password for $1, which is in use now. The old one works until the pods are restarted."
    done
  ) &
}

# A Secret with the password of `default` gives the release that user. Any other gives it the users of `rekindle init`.
init_users='' login=''
if [ -z "${REDISCLI_AUTH+set}" ]; then
  init_users=$(cut -d' ' -f1 /etc/rekindle/rights)
  for user in $init_users; do
    if [ -z "$(password_of "$user" 2>/dev/null)" ]; then
      echo "The Secret needs either the key ${secret##*/}, or a password for each user of rekindle init. It lacks $user.password." >&2
      exit 1
    fi
  done
  login='--user admin'
  REDISCLI_AUTH=$(password_of admin)
  export REDISCLI_AUTH
fi
if [ -z "$REDISCLI_AUTH" ]; then
  echo "The password in the Secret is empty." >&2
  exit 1
fi
