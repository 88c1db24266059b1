#!/bin/sh
# cluster.sh join    runs beside a new node until it has its place. Pod N belongs to shard N modulo the number of shards.
# cluster.sh ready   is the readiness probe. /readyz would hold for a node that has lost its volume and knows nobody.
# shellcheck disable=SC2154 source-path=SCRIPTDIR source=common.sh
. /etc/rekindle/common.sh

# In a line of CLUSTER NODES, the slots begin with the ninth field.
own_line() { ask "$1" cluster nodes | awk '$3 ~ /myself/'; }
has_slots() { [ $# -gt 8 ]; }
has_place() { own_line 127.0.0.1 | awk 'NF > 8 || $3 ~ /slave/ { found = 1 } END { exit !found }'; }

# Introduces this node to the others, and makes them forget those that this pod was before. One that still has slots stays, so
# that its replica can replace it. Succeeds if no pod that answers has more to do.
meet() {
  is_done=true
  for host in $(others); do
    nodes=$(ask "$host" cluster nodes)
    echo "$nodes" | grep -q myself || continue
    if ! echo "$nodes" | grep -q "^$id "; then
      ask "$host" cluster meet "$POD_IP" 6379 >/dev/null
      is_done=false
    fi
    for old in $(echo "$nodes" | awk -v id="$id" -v self="$self" '$1 != id && NF == 8 && index($2 ",", "," self ",") { print $1 }'); do
      ask "$host" cluster forget "$old" >/dev/null
      is_done=false
    done
  done
  $is_done
}

# Follows the primary among the pods of this shard, if they have one.
follow() {
  for number in $(seq $((ordinal % shards)) "$shards" $((pods - 1))); do
    line=$(own_line "$(host_of "$number")")
    # shellcheck disable=SC2086
    if has_slots $line; then
      ask 127.0.0.1 cluster replicate "${line%% *}" >/dev/null
      return
    fi
  done
  return 1
}

# Takes the shard's first slots, but only if every pod says that none of them has an owner.
take_slots() {
  first=$((ordinal * 16384 / shards)) last=$(((ordinal + 1) * 16384 / shards - 1))
  for host in $(others); do
    ask "$host" cluster nodes | awk -v first=$first -v last=$last '
      $3 ~ /myself/ { answered = 1 }
      { for (i = 9; i <= NF; i++) { n = split($i, ends, "-"); if (ends[1] + 0 <= last && ends[n] + 0 >= first) owned = 1 } }
      END { exit !answered || owned }' || return 0
  done
  ask 127.0.0.1 cluster addslotsrange $first $last >/dev/null
}

case $1 in
  join)
    set -f
    while sleep 1; do
      id=$(own_line 127.0.0.1 | cut -d' ' -f1)
      [ -n "$id" ] || continue
      meet || continue
      if has_place; then exit; fi
      say "This node has no place in the cluster. Waiting for a primary in its shard, or for all pods to say that its slots are free."
      follow || [ "$ordinal" -ge "$shards" ] || take_slots
    done
    ;;
  ready)
    has_place
    ask 127.0.0.1 cluster info | grep -qx cluster_state:ok
    ask 127.0.0.1 info replication | grep -qx -e role:master -e master_link_status:up
    [ "$(ask 127.0.0.1 ping)" = PONG ]
    ;;
esac
