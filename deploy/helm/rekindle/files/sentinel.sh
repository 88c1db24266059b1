#!/bin/sh
# Starts a pod's sentinel. Its options come from the chart each time; the primary, the members and its votes come from the volume.
# shellcheck disable=SC2154 source-path=SCRIPTDIR source=common.sh
. /etc/rekindle/common.sh
cd /data

if [ -e sentinel.conf ]; then
  state=$(grep -E '^sentinel (myid|monitor|[a-z]*-epoch|known-[a-z]*) ' sentinel.conf)
else
  # A guess could name a pod that has lost its data.
  # shellcheck disable=SC2046
  until primary=$(find_primary "$self" $(others)) && [ -n "$primary" ]; do
    say "Waiting for a primary to watch."
    sleep 1
  done
  state="sentinel monitor $primary_name $primary 6379 $((pods / 2 + 1))"
fi
if ! echo "$state" | grep -qF "sentinel monitor $primary_name "; then
  echo "This sentinel watches another name than $primary_name. Set sentinel.primaryName back." >&2
  exit 1
fi

if [ "$sharing" = auto ]; then
  # The pod's server decides.
  until [ -e sharing ]; do sleep 1; done
  sharing=$(cat sharing)
fi
logins="sentinel auth-pass $primary_name $(quoted "$REDISCLI_AUTH")"
if [ "$sharing" = yes ]; then
  follow_secret default /run/rekindle/sentinel-password 26379
  logins="sentinel auth-pass-file $primary_name /run/rekindle/sentinel-password
sentinel sentinel-pass-file /run/rekindle/sentinel-password"
fi

options=$(cat /etc/rekindle/sentinel.conf)
replace sentinel.conf <<END
$state
$options
requirepass $(quoted "$REDISCLI_AUTH")
admin-token $(quoted "$(admin_token)")
$logins
sentinel announce-ip $self
END
exec redis-sentinel /data/sentinel.conf
