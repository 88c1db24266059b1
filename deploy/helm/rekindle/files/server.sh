#!/bin/sh
# Starts a pod's server. Its options come from the chart each time, and its role from the volume.
# A pod with an empty volume never makes itself the primary while another pod may have data: the others would copy its emptiness.
# shellcheck disable=SC2154 source-path=SCRIPTDIR source=common.sh
. /etc/rekindle/common.sh
cd /data
# shellcheck source=quorum.sh
[ "$layout" != quorum ] || . /etc/rekindle/quorum.sh

is_voter() { [ -e quorum-6379.voter ]; }
has_data() { [ -e appendonlydir ] || [ -e dump.rdb ] || is_voter; }
# A quorum may begin with a dump.rdb that somebody has put on a new volume.
is_used() { if [ "$layout" = quorum ]; then [ -e appendonlydir ] || is_voter; else has_data; fi; }

# A pod that is down or out of reach does not count as empty. The answer is a name, because an address may have passed to another pod.
others_are_empty() {
  for host in $(others); do
    [ "$(timeout 3 wget -Y off -qO- "http://$host:9122/empty")" = "$host" ] || return 1
  done 2>/dev/null
}

# Outside a quorum: sets `primary` to the pod to follow, or to nothing if this one is the first primary.
await_role() {
  mkdir -p /run/rekindle/waiting
  echo "$self" >/run/rekindle/waiting/empty
  httpd -f -p 9122 -h /run/rekindle/waiting &
  while :; do
    # shellcheck disable=SC2046
    primary=$(find_primary $(others))
    if [ -n "$primary" ] || { [ "$ordinal" = 0 ] && others_are_empty; }; then break; fi
    say "This volume is empty. Waiting for a primary, or for all pods to say that they are empty too."
    sleep 1
  done
  kill $!
}

# Prints yes or no. The volume remembers it, so that an upgrade changes nothing, also through `helm template`.
choose_sharing() {
  if [ "$sharing" != auto ]; then
    echo "$sharing"
  elif [ -e sharing ]; then
    cat sharing
  elif is_used; then
    echo no
  else
    # A new volume does as the group does.
    for host in ${primary:-$(others)}; do
      case $(ask "$host" config get replicate-acl | tr '\n' ' ') in
        *'replicate-acl yes'*) break ;;
        *'replicate-acl no'*) echo no && return ;;
      esac
    done
    echo yes
  fi
}

quoted_lines() { while read -r line; do printf ' %s' "$(quoted "$line")"; done; }

# Whether the server is known to have no shared user with the name of a dropped one.
lacks_dropped_users() {
  ask 127.0.0.1 info replication | grep -qx -e role:master -e master_link_status:up || return 1
  shared=$(ask 127.0.0.1 --json shared list | grep '^\[') || return 1
  while read -r user; do
    case $shared in *"[\"user\",\"$user\","*) return 1 ;; esac
  done </run/rekindle/dropped-users
}

# A user of a Secret may hide a shared user of the same name, with an older password. That one must not return when the Secret
# drops the user. Only the primary can delete it, and it does so in the transaction that stops hiding it.
delete_dropped_users() {
  stop_hiding="config set replicate-acl-local $(quoted "$(tr '\n' ' ' </run/rekindle/secret-users)")"
  until lacks_dropped_users; do
    if ask 127.0.0.1 info replication | grep -qx role:master; then
      printf '%s\n' multi "$stop_hiding" "acl deluser$(quoted_lines </run/rekindle/dropped-users)" exec | ask 127.0.0.1 >/dev/null
    fi
    sleep 1
  done
  until [ "$(echo "$stop_hiding" | ask 127.0.0.1)" = OK ]; do sleep 1; done
  replace secret-users </run/rekindle/secret-users
}

was=$(cat layout 2>/dev/null || echo "$layout")
if [ "$was" != "$layout" ] && [ "$was $layout" != "single quorum" ]; then
  echo "This volume has the layout $was, and cannot change to $layout. Set layout=$was again." >&2
  exit 1
fi

# The volume of a single server stays with a plain server until that has founded its group. It may still be the replica of a migration.
is_plain=false
if [ "$was $layout" = "single quorum" ] && ! is_voter; then is_plain=true; fi

role=
if [ "$layout" = cluster ]; then
  sh /etc/rekindle/cluster.sh join &
elif [ "$layout" = quorum ] && ! $is_plain; then
  role="$(grep '^group ' /etc/rekindle/group.conf)
group-machine $self"
elif ! has_data; then
  await_role
  role=${primary:+replicaof $primary 6379}
  if [ "$layout" = sentinel ] && [ -n "$primary" ]; then replace unsynced </dev/null; fi
elif [ -e redis.conf ]; then
  role=$(grep -E '^(replicaof|slaveof) ' redis.conf || true)
elif [ "$ordinal" != 0 ]; then
  role="replicaof $(host_of 0) 6379"
fi

if [ "$sharing" != auto ]; then
  rm -f sharing-guessed
elif [ "$layout" = quorum ] && [ ! -e sharing ] && ! is_used; then
  replace sharing-guessed </dev/null
fi
sharing=$(choose_sharing)
echo "$sharing" | replace sharing

# Sentinels would promote an empty replica if they had no other. Voters know that by themselves.
priority=100
if [ -e unsynced ]; then
  priority=0
  (
    until [ "$(ask 127.0.0.1 info | grep -cx -e master_link_status:up -e aof_rewrite_in_progress:0 -e aof_rewrite_scheduled:0)" = 3 ]; do sleep 1; done
    until [ "$(ask 127.0.0.1 config set replica-priority 100)" = OK ]; do sleep 1; done
    rm unsynced
  ) &
fi

# A server that starts with voters serves nothing until it has a group, so a plain one gets them from the new pods.
voters=0
if ! $is_plain; then
  [ "$layout" != quorum ] || voters=$pods
  echo "$layout" | replace layout
fi

more_users=
[ ! -e /etc/rekindle-acl ] || more_users=$(cat /etc/rekindle-acl/users.acl)
has_more_user() { printf '%s\n' "$more_users" | awk -v name="$1" '$1 == "user" && $2 == name { found = 1 } END { exit !found }'; }

if [ -n "$init_users" ]; then
  cat /etc/rekindle/rights >/run/rekindle/rights
  while read -r user rules; do
    if has_more_user "$user"; then
      echo "auth.aclSecret defines the user $user, so the chart does not."
    elif [ -z "$(password_of "$user" 2>/dev/null)" ]; then
      echo "The Secret has no key $user.password, so there is no user $user."
    else
      printf '%s %s\n' "$user" "$rules" >>/run/rekindle/rights
      init_users="$init_users $user"
    fi
  done </etc/rekindle/optional-users
fi

{
  if [ -z "$init_users" ]; then
    echo "user default on #$(printf %s "$REDISCLI_AUTH" | digest) ~* &* +@all"
  else
    while read -r user rules; do echo "user $user on #$(password_of "$user" | digest) $rules"; done </run/rekindle/rights
    has_more_user default || echo "user default off"
  fi
  printf '%s\n' "$more_users"
} >/run/rekindle/users.acl

# The Secrets decide about their users at each start, so the group does not share those.
awk '$1 == "user" { print $2 }' /run/rekindle/users.acl >/run/rekindle/secret-users
# The volume remembers them, and those that the Secrets have dropped stay local until the group has no user of their name.
touch secret-users
grep -vxFf /run/rekindle/secret-users secret-users >/run/rekindle/dropped-users || true
cat /run/rekindle/secret-users /run/rekindle/dropped-users | replace secret-users
local_users=$(quoted_lines <secret-users)
if [ "$sharing" = yes ] && [ -s /run/rekindle/dropped-users ]; then delete_dropped_users & fi

[ "$layout" != quorum ] || write_admin_directory

logins="masterauth $(quoted "$REDISCLI_AUTH")
sentinel-hint-pass $(quoted "$REDISCLI_AUTH")"
if [ -n "$init_users" ]; then
  for user in $init_users; do follow_secret "$user" "$admin_directory/$user.password" 6379; done
  logins="masteruser server
masterauth-file $admin_directory/server.password"
elif [ "$sharing" = yes ]; then
  follow_secret default /run/rekindle/server-password 6379
  # A single server logs in only during a migration, which sets masterauth.
  [ "$layout" = single ] || logins="masterauth-file /run/rekindle/server-password
sentinel-hint-pass-file /run/rekindle/server-password"
fi

if [ "$layout" = quorum ]; then
  tend_group &
  if [ -e sharing-guessed ]; then settle_sharing & fi
fi

zone=
if [ -n "${POD_ZONE-}" ]; then
  zone="availability-zone $(quoted "$POD_ZONE")"
elif [ -n "${POD_ZONE+set}" ]; then
  echo "This pod has no label topology.kubernetes.io/zone, so the server does not know its zone."
fi

options=$(cat /etc/rekindle/redis.conf)
replace redis.conf <<END
$options
$logins
replicate-acl $sharing
replicate-acl-local$local_users
replicate-config $sharing
admin-token $(quoted "$(admin_token)")
quorum-voters $voters
replica-priority $priority
$(if [ "$layout" = cluster ]; then echo cluster-announce-hostname; else echo replica-announce-ip; fi) $self
$zone
$role
END
exec redis-server /data/redis.conf
