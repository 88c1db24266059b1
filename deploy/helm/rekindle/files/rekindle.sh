#!/bin/sh
# What `rekindle` runs in a pod of the layout quorum: the program, with the group's addresses, login and certificates.
# shellcheck disable=SC2086,SC2154
# shellcheck source=/dev/null
. /etc/rekindle/settings
program=/usr/local/bin/rekindle directory=/run/rekindle/admin

if [ "${1-}" != group ]; then
  # In a release with the user `default`, the other tools keep their default address, which is this pod's.
  [ -e $directory/admin.password ] || exec $program "$@"
  export REKINDLE_GROUP="${REKINDLE_GROUP-$directory}"
  [ "${1-}" = cli ] || exec $program "$@"
  shift
  exec $program cli $tls "$@"
fi

export REKINDLE_GROUP="${REKINDLE_GROUP-$directory}"
login=
[ -e $directory/admin.password ] || login='--user default'
for word; do
  shift
  case $word in
    --user | --user=* | *://*) login= ;;
    --tls | --cacert* | --cert* | --key*) tls= ;;
    # The name of a pod stands for its host name.
    "$name"-[0-9]) word=$word.$domain ;;
  esac
  set -- "$@" "$word"
done
exec $program "$@" $login $tls
