# shellcheck shell=sh
# Sets up the services redis-server and redis-sentinel, for the postinst of Rekindle and for that of the stand-ins.
# Their files are no conffiles. Servers rewrite them and Debian's packages have them too, so dpkg would ask questions.

has_systemd() {
  [ -d /run/systemd/system ]
}

# A link whose target is not mounted yet is the administrator's, too.
is_missing() {
  [ ! -e "$1" ] && [ ! -L "$1" ]
}

create_user_and_directories() {
  getent group redis >/dev/null || addgroup --quiet --system redis
  getent passwd redis >/dev/null || adduser --quiet --system --ingroup redis --no-create-home --home /var/lib/redis redis

  [ -d /var/lib/redis ] || install -d -o redis -g redis -m 750 /var/lib/redis
  [ -d /var/log/redis ] || install -d -o redis -g adm -m 2750 /var/log/redis
  [ -d /etc/redis ] || install -d -o redis -g redis -m 2770 /etc/redis
}

settings_of() {
  case $1 in
    redis-server) echo /etc/redis/redis.conf ;;
    redis-sentinel) echo /etc/redis/sentinel.conf ;;
  esac
}

provide_settings() {
  settings=$(settings_of "$1")
  if is_missing "$settings"; then
    install -o redis -g redis -m 640 "/usr/share/rekindle/${settings##*/}" "$settings"
  fi
}

provide_rotation() {
  if is_missing "/etc/logrotate.d/$1"; then
    install -D -m 644 "/usr/share/rekindle/${1#redis-}.logrotate" "/etc/logrotate.d/$1"
  fi
}

# The helper remembers if somebody has disabled the unit since. It fails on a masked unit, which stays as it is.
enable_once() {
  deb-systemd-helper enable "$1.service" || true
}

# As with Debian's packages, a unit that fails does not leave the package half installed.
report_failure() {
  echo "rekindle: $1 did NOT start. See its log, and: journalctl -u $1" >&2
}

# invoke start|restart UNIT. It skips a unit that is neither enabled nor running.
invoke() {
  deb-systemd-invoke "$1" "$2" || report_failure "$2"
}

# Removes the diversions of preinst, which have done their work once the package is unpacked.
end_disowning() {
  for file in $(LC_ALL=C dpkg-divert --list rekindle-disowning | cut -d ' ' -f 3); do
    dpkg-divert --quiet --no-rename --package rekindle-disowning --remove "$file"
  done
}
