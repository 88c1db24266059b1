# shellcheck shell=sh disable=SC2154
# The part of server.sh for the layout quorum. The option `group` lets each server find its group and its primary. What remains is the first
# founding, the group's size, and the directory that the tools read.

admin_directory=/run/rekindle/admin
hosts=$(for number in $(seq 0 $((pods - 1))); do host_of "$number"; done | tr '\n' ' ')

info_of() { ask "$1" info default group; }

# has TEXT LINE… succeeds if the text has each of these lines.
has() {
  text=$1
  shift
  for line; do echo "$text" | grep -qxF "$line" || return 1; done
}

# A pod that is down or out of reach does not count as empty. Each answer has a name, because an address may have passed to another pod.
all_are_empty() {
  for host in $hosts; do
    info=$(info_of "$host")
    has "$info" "group_machine:$host" loading:0 quorum_group:- quorum_doubt:none || return 1
    if echo "$info" | grep -q '^db[0-9]'; then return 1; fi
  done
}

# The commands of `rekindle group found`. That command would also force a founding that seems interrupted, which only a person may decide.
found_if_empty() {
  if all_are_empty; then
    for host in $(others); do ask "$host" replicaof "$self" 6379 >/dev/null; done
    ask 127.0.0.1 quorum found >/dev/null
  fi
}

# In the step from single to quorum, pod 0 is a plain server that founds the group while it serves. The rolling update could not restart it
# for that: it waits for the new pods to be ready, and they wait for the group. A migration may have left the old server's login there.
join_single_server() {
  first=$(host_of 0)
  info=$(info_of "$first")
  has "$info" "group_name:$group" role:master loading:0 || return 0
  if echo "$info" | grep -q '^group_machine:'; then return 0; fi
  if [ -z "$init_users" ] && has "$info" quorum_state:off; then
    printf %s "$REDISCLI_AUTH" | ask "$first" -x config set quorum-voters "$pods" masteruser '' masterauth >/dev/null
  fi
  ask 127.0.0.1 replicaof "$first" 6379 >/dev/null
}

# Runs until this server has a group, and sets `group_id`.
await_group() {
  while sleep 1; do
    own=$(info_of 127.0.0.1)
    group_id=$(echo "$own" | sed -n 's/^quorum_group:\([0-9a-f][0-9a-f]*\)$/\1/p')
    [ -z "$group_id" ] || return 0
    has "$own" loading:0 "group_machine:$self" || continue
    say "This volume has no group. Waiting for one, or for all pods to say that they are empty."
    if [ "$ordinal" = 0 ]; then found_if_empty; else join_single_server; fi
  done
}

# A new volume has guessed whether its group shares, perhaps while no pod with data answered. Port 6380 leads to the primary.
settle_sharing() {
  until answer=$(ask 127.0.0.1 -p 6380 config get replicate-acl | grep -x -e yes -e no); do sleep 1; done
  if [ "$answer" != "$sharing" ]; then
    until [ "$(ask 127.0.0.1 config set replicate-acl "$answer" replicate-config "$answer")" = OK ]; do sleep 1; done
    echo "$answer" | replace sharing
  fi
  rm sharing-guessed
}

# Runs beside the server.
join_group() {
  await_group
  echo "founded $group_id" >>$admin_directory/group.conf
  # A group that grows learns its new size from the new pods.
  if [ "$ordinal" -ge 3 ]; then
    until [ "$(ask 127.0.0.1 -p 6380 config set quorum-voters "$pods")" = OK ]; do sleep 1; done
  fi
  [ ! -e sharing-guessed ] || settle_sharing
}

# Gives `kubectl exec … rekindle` what `rekindle init` gives an operator.
write_admin_directory() {
  mkdir -p $admin_directory /run/rekindle/bin
  cp /etc/rekindle/rekindle.sh /run/rekindle/bin/rekindle
  chmod +x /run/rekindle/bin/rekindle
  [ -z "$tls" ] || ln -sf /etc/rekindle-tls/ca.crt $admin_directory/ca.crt
  {
    echo "group $group $hosts"
    if [ -n "$tls" ]; then echo tls yes; else echo tls no; fi
    [ ! -e /etc/rekindle/archive ] || echo "archive $(quoted "$(cat /etc/rekindle/archive)")"
  } | replace $admin_directory/group.conf
  for user in $init_users; do
    { password_of "$user" && echo; } | replace "$admin_directory/$user.password"
  done
}
