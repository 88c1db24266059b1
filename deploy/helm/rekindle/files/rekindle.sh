#!/bin/sh
# What `rekindle` runs in a pod of the layout quorum: the program, with the group's addresses, login and certificates.
# shellcheck disable=SC2086,SC2154
# shellcheck source=/dev/null
. /etc/rekindle/settings
program=/usr/local/bin/rekindle directory=/run/rekindle/admin

case "$* " in
  'app '*'add '* | 'app '*'rotate '* | 'app '*'remove '*)
    echo "rekindle app: on Kubernetes the chart does that. Change the value applications or the Secret, and run helm upgrade." >&2
    exit 1
    ;;
  'group '* | 'doctor ' | 'doctor --json ' | 'restore '*'--into-group '*) ;;
  *)
    if [ -e $directory/admin.password ]; then
      export REKINDLE_GROUP="${REKINDLE_GROUP-$directory}"
    else
      # In a release with the user `default`, the other tools keep their default address, which is this pod's.
      case "$*" in "cli -h $name"-[0-9]".$domain "*) ;; *) tls= ;; esac
    fi
    [ "${1-}" = cli ] || exec $program "$@"
    shift
    exec $program cli $tls "$@"
    ;;
esac

login=
if [ ! -e $directory/admin.password ]; then
  # A command that names a server or a user is complete.
  case "$*" in group*:* | *--user*) exec $program "$@" ;; esac
  login='--user default'
  # After a new password, the variable of the pod's start no longer fits the pods that have restarted.
  if [ -e /run/rekindle/server-password ]; then
    REDISCLI_AUTH=$(cat /run/rekindle/server-password && echo .)
    export REDISCLI_AUTH="${REDISCLI_AUTH%?.}"
  fi
fi

case "$1 ${2-}" in
  'group found' | 'group add' | 'group remove' | 'group restart')
    echo "rekindle group $2: on Kubernetes the chart does that. Use helm upgrade, kubectl rollout restart or kubectl delete pod." >&2
    exit 1
    ;;
esac
tool=$1
for word; do
  shift
  case $word in
    --tls | --cacert* | --cert* | --key*) tls= ;;
    # The name of a pod stands for its host name.
    "$name"-[0-9]) [ "$tool" != group ] || word=$word.$domain ;;
  esac
  set -- "$@" "$word"
done
export REKINDLE_GROUP="${REKINDLE_GROUP-$directory}"
exec $program "$@" $login $tls
