# shellcheck shell=sh disable=SC2154
# The part of server.sh for the layout quorum. `rekindle group tend` founds the group and keeps its size.

admin_directory=/run/rekindle/admin

# Gives `rekindle` in this pod what `rekindle init` gives an operator. The link follows a new number of pods.
write_admin_directory() {
  mkdir -p $admin_directory /run/rekindle/bin
  cp /etc/rekindle/rekindle.sh /run/rekindle/bin/rekindle
  chmod +x /run/rekindle/bin/rekindle
  ln -sf /etc/rekindle/group.conf $admin_directory/group.conf
  [ -z "$tls" ] || ln -sf /etc/rekindle-tls/ca.crt $admin_directory/ca.crt
  for user in $init_users; do
    { password_of "$user" && echo; } | replace "$admin_directory/$user.password"
  done
}

# Runs beside the server, which must not stop with it.
tend_group() {
  [ ! -e /run/rekindle/server-password ] || set -- --pass-file /run/rekindle/server-password
  while sleep 1; do
    sh /run/rekindle/bin/rekindle group tend "$self" "$@" || sleep 3
  done
}

# A new volume has guessed whether its group shares, perhaps while no pod with data answered. Port 6380 leads to the primary.
settle_sharing() {
  until ask 127.0.0.1 info replication | grep -q '^quorum_group:[0-9a-f]'; do sleep 1; done
  until answer=$(ask 127.0.0.1 -p 6380 config get replicate-acl | grep -x -e yes -e no); do sleep 1; done
  if [ "$answer" != "$sharing" ]; then
    until [ "$(ask 127.0.0.1 config set replicate-acl "$answer" replicate-config "$answer")" = OK ]; do sleep 1; done
    echo "$answer" | replace sharing
  fi
  rm sharing-guessed
}
