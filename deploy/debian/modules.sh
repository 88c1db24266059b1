# shellcheck shell=sh
# Redis's own packages of version 8 load four modules in their stock file, and our server refuses such a file.
# For postinst, this comments those lines out if nothing else stands in the way.

stock_modules='^loadmodule "\{0,1\}/usr/lib/redis/modules/\(redisbloom\|redisearch\|redistimeseries\|rejson\)\.so"\{0,1\} *$'

# The files belong to the user redis, so root does not run their readers.
as_redis() {
  runuser -u redis -- "$@"
}

# Prints a configuration file together with the files that it includes, down to the fifth level: with_includes FILE
with_includes() (
  depth=${2:-0}
  [ -f "$1" ] && [ "$depth" -le 5 ] || exit 0

  while read -r name value || [ -n "$name" ]; do
    value=${value#[\"\']}
    value=${value%[\"\']}
    if [ "$name" = include ]; then
      # The value may be a pattern.
      for file in $value; do with_includes "$file" $((depth + 1)); done
    else
      printf '%s %s\n' "$name" "$value"
    fi
  done <"$1"
)

# value_in FILE OPTION DEFAULT
value_in() {
  { echo "$2 $3" && with_includes "$1"; } | sed -n "s/^$2 //Ip" | tail -n 1
}

# Whether a `loadmodule` line keeps a server from starting with this file.
refuses_modules() {
  with_includes "$1" | grep -qi '^loadmodule ' && [ "$(value_in "$1" unsupported-options refuse)" = refuse ]
}

# Fails, and prints why, unless the stock lines are all that the server refuses in this file.
check_settings() {
  # A server with these arguments always ends before it touches anything.
  refusal=$(as_redis /usr/bin/redis-server "$1" --unsupported-options refuse 2>&1) || true
  refused=$(printf '%s\n' "$refusal" | grep -c '^Not supported: ') || true

  if [ "$refused" = 0 ] || [ "$refused" != "$(grep -c "$stock_modules" "$1")" ]; then
    printf '%s\n' "$refusal"
    return 1
  fi
}

# check_data_file check-rdb|check-aof FILE DATABASES. Fails, and prints why, if the file is there and needs a module.
check_data_file() {
  [ -e "$2" ] || return 0

  if ! report=$(as_redis /usr/bin/rekindle "$1" --databases "$3" "$2" 2>&1); then
    # `--fix` is for damage, and this file may be whole for Redis.
    printf '%s\n' "$report" | grep -v -e '^\[info\]' -e --fix
    return 1
  fi
}

# The same for all that a server with this configuration file would load.
check_data() (
  # A service starts in the root directory.
  cd / && cd "$(value_in "$1" dir .)" || exit 1
  databases=$(value_in "$1" databases 16)
  check_data_file check-rdb "$(value_in "$1" dbfilename dump.rdb)" "$databases" || exit 1
  [ "$(value_in "$1" appendonly no)" != no ] || exit 0

  stem=$(value_in "$1" appenddirname appendonlydir)/$(value_in "$1" appendfilename appendonly.aof)
  for base in "$stem".*.base.rdb; do
    check_data_file check-rdb "$base" "$databases" || exit 1
  done
  check_data_file check-aof "$stem.manifest" "$databases"
)

# Comments the stock lines out, or changes nothing and says why. No server may run with the file: drop_modules FILE
drop_modules() {
  if cause=$(check_settings "$1" 2>&1 && check_data "$1" 2>&1); then
    if sed --follow-symlinks --in-place=.before-rekindle "\\:$stock_modules: s/^/# /" "$1"; then
      echo "rekindle: the data needs no module, so the loadmodule lines of $1 are commented out."
      echo "rekindle: the earlier file is $(realpath "$1").before-rekindle."
      return
    fi
    cause='The file cannot be changed.'
  fi

  report_obstacle "$1 loads modules, and Rekindle has none. No file is changed, because:" "$cause"
}

# report_obstacle HEADLINE CAUSE
report_obstacle() {
  cat >&2 <<END
rekindle: $1
$2
rekindle: to go back, run: apt-get remove rekindle && apt-get install -o Dpkg::Options::=--force-confold redis-server
END
}
