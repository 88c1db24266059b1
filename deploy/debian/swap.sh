# shellcheck shell=sh
# Finds out what Redis was doing on this machine, for postinst. By then apt has removed Debian's packages and stopped
# their services, so only traces are left.

# Prints a file that was last written when this run of apt or dpkg began. Fails if apt keeps no history.
start_of_run() {
  if [ -z "${DPKG_FRONTEND_LOCKED:-}" ]; then
    echo "$DPKG_ADMINDIR/lock"
    return
  fi

  history=
  eval "$(apt-config shell history Dir::Log::History/f)"
  [ -s "$history" ] && ! tail -n 1 "$history" | grep -q '^End-Date:' && echo "$history"
}

# Whether the package was removed and not purged, at any time.
was_removed() {
  # shellcheck disable=SC2016
  [ "$(dpkg-query -Wf '${db:Status-Status}' "$1" 2>/dev/null)" = config-files ]
}

# Whether the package was removed in this run, to make room for Rekindle.
was_replaced() {
  start=$(start_of_run) && was_removed "$1" && [ -n "$(find "$DPKG_ADMINDIR/info/$1.list" -newer "$start")" ]
}

# Whether this run has stopped the service.
was_stopped() {
  has_systemd && was_replaced "$1" || return 1

  since=$(date -r "$(start_of_run)" +@%s.%6N)
  journalctl --sync
  [ -n "$(journalctl --quiet --since "$since" _PID=1 JOB_TYPE=stop "UNIT=$1.service")" ]
}

# has_brought PACKAGE FILE. If such a file is missing, the administrator has deleted it.
has_brought() {
  # shellcheck disable=SC2016
  dpkg-query -Wf '${Conffiles}\n' "$1" 2>/dev/null | grep -qF " $2 "
}

# Whether the process is a server or sentinel of a Redis whose package is gone. Debian's units mount the program, which
# loses its path when it is deleted. So only the content tells it from an earlier Rekindle.
runs_removed_redis() {
  grep -qsxE 'redis-(server|sentinel)' "/proc/$1/comm" &&
    readlink "/proc/$1/exe" | grep -qF ' (deleted)' &&
    ! grep -qsF rekindle "/proc/$1/exe"
}
