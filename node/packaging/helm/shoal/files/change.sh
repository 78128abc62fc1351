#!/bin/bash
# Prepares a running cluster for new values, before Helm changes any object. A failure ends the
# upgrade or rollback. /installed has the release's current ConfigMap, and /wanted the new one.
#
# Only the values that differ between the two are applied. A setting that an operator has changed
# with a command therefore stays, and an upgrade that repairs a broken cluster is not held up.
set -euo pipefail
shopt -s inherit_errexit
: "${NAME:?}" "${DOMAIN:?}" "${PATIENCE:?}"

# The shared options that the chart sets, other than the number of shards.
options=(cluster-autopilot-{replicas,grace,balance} min-sync-replicas sync-read-lease sync-replication)

fail() {
    echo "$*" >&2
    exit 1
}

# Prints an option or a fact of the release. The arguments are installed or wanted, and the name.
value() {
    local files=("/$1"/*.conf)
    # That line of release.conf is only for earlier charts.
    [ "$2" != cluster-autopilot-shards ] || files=("/$1/shoal.conf")
    printf '%s\n' 'sync-replication no' 'min-sync-replicas 1' 'sync-read-lease 0' |
        cat - "${files[@]}" | awk -v name="$2" '$1 == name { value = $2 } END { print value }' | tr -d '"'
}

differs() {
    [ "$(value installed "$1")" != "$(value wanted "$1")" ]
}

exists() {
    getent hosts "$1" >/dev/null
}

call() {
    shoal call "$node" --node "$node" "${tls[@]}" --yes -- "$@"
}

# Prints the ordinals of the pods that are members.
members() {
    call CLUSTER NODES | sed -n "s/.*,$NAME-\([0-9]*\)\.$DOMAIN.*/\1/p" | sort -nu
}

# Runs a function for each member. It uses the DNS names, because the others do not learn the address
# of a pod that has restarted with the old secret.
for_members() {
    local pods pod
    pods=$(members) && [ -n "$pods" ] || return
    for pod in $pods; do
        node=$NAME-$pod.$DOMAIN:6379 "$@" >/dev/null || return
    done
}

# Prints a section of INFO for each owner of slots. Other pods may be down.
primaries_info() {
    call CLUSTER NODES | awk '$3 ~ /master/ && NF > 8 { print "--node", $1 }' |
        xargs shoal call "$node" "${tls[@]}" INFO "$1"
}

# Prints the values of a field of the INFO replies on standard input, in ascending order.
field() {
    sed -n "s/^ *$1://p" | sort -n
}

# Finds a member, and a secret with which to log in. The first three pods are never drained.
log_in() {
    local pod
    for pod in 0 1 2; do
        node=$NAME-$pod.$DOMAIN:6379
        for SHOAL_CLUSTER_SECRET in ${INSTALLED_SECRET:+"$INSTALLED_SECRET"} \
            ${PREVIOUS_SECRET:+"$PREVIOUS_SECRET"} "$WANTED_SECRET"; do
            export SHOAL_CLUSTER_SECRET
            login_error=$(call CLUSTER INFO 2>&1) || continue
            [ "$(field cluster_size <<<"$login_error")" = 0 ] || return 0
            login_error="$node has not joined the cluster"
            break
        done
    done
    return 1
}

# Prints the bytes that the keys of a node may use: the lower of maxmemory and the data limit.
capacity() {
    local maxmemory limit
    maxmemory=$(value "$1" maxmemory | sed 's/.*/\U&/; s/B$/i/' | numfmt --from=auto)
    # Unlike numfmt, Kubernetes also has exponents, and the suffixes m and k.
    limit=$(value "$1" memory-limit | sed 's/m$/e-3/; s/k$/e3/' |
        awk '/[A-Z]i?$/ { print; next } { printf "%.0f\n", $0 }' | numfmt --from=auto)
    limit=$((limit < 64 << 20 ? limit * 60 / 100 : limit * 85 / 100 - (16 << 20)))
    printf '%s\n' "$maxmemory" "$limit" $((1 << 62)) | grep -vx 0 | sort -n | sed -n 1p
}

check_memory() {
    local used
    used=$(primaries_info memory | field used_memory | tail -n 1) ||
        fail "All shards must be up before the memory is lowered"
    [ "$used" -le "$wanted_capacity" ] ||
        fail "A node uses $used bytes, but the new limits leave room for $wanted_capacity." \
            "First add shards, or let a cache evict keys with CLUSTER CONFIG-SET maxmemory"
}

check_sync_replicas() {
    local fewest
    fewest=$(primaries_info replication | field connected_slaves | sed -n 1p)
    [ "$fewest" -ge "$(value wanted min-sync-replicas)" ] ||
        fail "A shard has $fewest replica(s), so it would refuse synchronous writes. First raise autopilot.replicas"
}

# Without a promotion, each pod would begin to accept writes at its next restart.
check_promoted() {
    local standby
    standby=$(call INFO replication | field standby)
    [ -z "$standby" ] ||
        fail "Promote the standby first: kubectl exec deploy/$NAME-standby -- bash /etc/shoal/follow.sh promote"
}

# An edit fails while a node has crashed and is not suspected yet, so it is repeated.
edit() {
    local output _
    for _ in 1 2 3 4 5; do
        ! output=$(call "$@" 2>&1) || return 0
        sleep 2
    done
    echo "$output" >&2
    return 1
}

# Gives the changed options their installed or wanted values.
set_options() {
    local name
    for name in "${changed[@]}"; do
        echo "Setting $name to $(value "$1" "$name")"
        edit CLUSTER CONFIG-SET "$name" "$(value "$1" "$name")"
    done
}

set_shards() {
    edit CLUSTER CONFIG-SET cluster-autopilot-shards "$1"
}

count_shards() {
    call CLUSTER INFO | field cluster_size
}

# Prints the number of shards for which the new values have enough pods.
possible_shards() {
    local replicas
    replicas=$(value wanted cluster-autopilot-replicas)
    if [ "$(value wanted sync-replication)" = yes ] && [ "$replicas" -le "$(value wanted min-sync-replicas)" ]; then
        replicas=$(($(value wanted min-sync-replicas) + 1))
    fi
    echo $((nodes / (replicas + 1)))
}

# Prints the installed or wanted cluster-autopilot-shards, or the cluster's if the values have none.
target_shards() {
    value "$1" cluster-autopilot-shards | grep . ||
        call CONFIG GET cluster-autopilot-shards | sed -n 's/^ *2) //p' | grep .
}

wait_for_shards() {
    local count status shown='' deadline=$((SECONDS + PATIENCE))
    until count=$(count_shards) && [ "$count" -le "$1" ]; do
        status=$(call CLUSTER AUTOPILOT STATUS |
            awk '/^ *[0-9]+\) (state|detail)$/ { getline; $1 = ""; printf ":%s", $0 }') || true
        [ "$status" = "$shown" ] || echo "Autopilot$status"
        shown=$status
        [[ $status != ': working'* ]] || deadline=$((SECONDS + PATIENCE))
        [ $SECONDS -lt $deadline ] || fail "The cluster cannot shrink to $1 shard(s). Autopilot$status"
        sleep 1
    done
}

# Prints the pods that are members, and that the new StatefulSet lacks.
surplus_pods() {
    members | awk -v name="$NAME" -v nodes="$nodes" '$1 >= nodes { print name "-" $1 }'
}

change_layout() {
    local target limit shards pods
    former_target=$(target_shards installed)
    target=$(target_shards wanted)
    limit=$(possible_shards)
    if [ "$target" != auto ]; then
        [ "$target" -le "$limit" ] || echo "Lowering cluster-autopilot-shards from $target to $limit"
        limit=$((target < limit ? target : limit))
        target=$limit
    fi
    shards=$(count_shards)
    shards=$((shards < limit ? shards : limit))
    # The autopilot would check a merge against limits that are about to fall.
    ! $lowers_memory || [ "$shards" -eq "$(count_shards)" ] ||
        fail "Lower the memory and the number of shards in separate upgrades"
    pods=$(surplus_pods)
    [ -z "$pods" ] || shoal --help | grep '^ *shoal drain ' >/dev/null || fail "This image cannot drain pods. Upgrade it first"
    trap 'set_shards "$former_target" || true; set_options installed' EXIT
    # A repeated upgrade stops this Job, which must not undo the work of the next one.
    trap 'trap - EXIT; exit 1' TERM
    # A fixed number also keeps the nodes that become free from forming another shard.
    set_shards "$shards"
    wait_for_shards "$shards"
    set_options wanted
    # A pod that starts or restarts during a drain joins, and can receive the drained data.
    while true; do
        pods=$(surplus_pods)
        [ -n "$pods" ] || break
        # The autopilot drains at most 24 nodes at a time.
        xargs --max-args 24 shoal drain "$node" "${tls[@]}" --yes --timeout "$PATIENCE" <<<"$pods"
    done
    set_shards "$target"
    trap - EXIT
}

accept_secret() {
    SHOAL_CLUSTER_SECRET=$WANTED_SECRET call CLUSTER MYID 2>/dev/null ||
        call CONFIG SET cluster-auth-other-secret "$WANTED_SECRET"
}

# Leaves the old secret valid, for the probes of the running pods. It ends with the last of them.
rotate_secret() {
    local old=$SHOAL_CLUSTER_SECRET
    echo "Changing the cluster secret"
    for_members accept_secret
    SHOAL_CLUSTER_SECRET=$WANTED_SECRET
    for_members call CONFIG SET cluster-auth-secret "$WANTED_SECRET" cluster-auth-other-secret "$old"
}

set_passwords() {
    local password hashes=()
    echo "Changing the password"
    for password in "$WANTED_PASSWORD" ${WANTED_PREVIOUS_PASSWORD:+"$WANTED_PREVIOUS_PASSWORD"}; do
        hashes+=("#$(printf %s "$password" | sha256sum | cut -d' ' -f1)")
    done
    edit ACL SETUSER default resetpass "${hashes[@]}"
}

# Argo CD also runs this hook before the installation.
[ -e /installed/shoal.conf ] || exit 0
: "${WANTED_SECRET:?the Secret lacks the key cluster-secret}" "${WANTED_PASSWORD:?the Secret lacks the key password}"

if differs tls-cluster && exists "$DOMAIN"; then
    fail "Nodes with and without TLS cannot reach each other, so all pods must restart together." \
        "WITHOUT VOLUMES (persistence.enabled), THAT DELETES ALL DATA. If the pods have volumes," \
        "run 'kubectl scale statefulset $NAME --replicas 0', wait until they are gone, and try again"
fi
if differs standby && [ "$(value wanted standby)" = yes ]; then
    fail "An installed cluster cannot become a standby, because its data would be replaced. Install a new release"
fi
tls=()
[ "$(value installed tls-cluster)" != yes ] ||
    tls=(--tls --cacert /tls/ca.crt --cert /tls/tls.crt --key /tls/tls.key)

nodes=$(value wanted nodes)
changed=()
for name in "${options[@]}"; do
    ! differs "$name" || changed+=("$name")
done
changes_layout=false lowers_memory=false changes_secret=false changes_password=false
if [[ $(value installed nodes) -gt $nodes || ${changed[*]} = *replica* ]] ||
    exists "$NAME-$nodes.$DOMAIN" ||
    { [ -n "$(value wanted cluster-autopilot-shards)" ] && differs cluster-autopilot-shards; }; then
    changes_layout=true
fi
installed_capacity=$(capacity installed)
wanted_capacity=$(capacity wanted)
[ "$wanted_capacity" -ge "$installed_capacity" ] || lowers_memory=true
[ "${INSTALLED_SECRET:-}" = "$WANTED_SECRET" ] || changes_secret=true
[ "${INSTALLED_PASSWORD:-} ${INSTALLED_PREVIOUS_PASSWORD:-}" = "$WANTED_PASSWORD ${WANTED_PREVIOUS_PASSWORD:-}" ] ||
    changes_password=true
# A rollback or a GitOps tool cannot look up the installed Secret, so the names decide.
if [ -n "$(value installed secret)" ] && differs secret; then
    changes_secret=true changes_password=true
elif ! differs secret && [ "$(value wanted secret)" != "$NAME" ]; then
    changes_secret=false changes_password=false
fi

wrong_secret="The nodes run with another cluster secret. Put new credentials into a Secret with another name,"
wrong_secret+=" and the secret that is in use into its key previous-cluster-secret"
if ! log_in; then
    [[ $login_error != *WRONGPASS* ]] || fail "$wrong_secret"
    if [ -n "$(value installed certificates)" ] && differs certificates && exists "$DOMAIN"; then
        fail "The nodes and the new certificates must trust each other's CA: $login_error"
    fi
    if $changes_layout || $lowers_memory || $changes_secret || $changes_password || [ ${#changed[@]} -gt 0 ] ||
        differs standby; then
        fail "This change needs a running cluster: $login_error"
    fi
    exit 0
fi
if [ "$SHOAL_CLUSTER_SECRET" != "$WANTED_SECRET" ]; then
    $changes_secret || fail "$wrong_secret"
    for_members call CLUSTER MYID || fail "All pods must run before the cluster secret is changed"
fi
! differs standby || check_promoted
if $lowers_memory; then
    check_memory
elif differs maxmemory; then
    # A shared maxmemory can be higher than the installed one.
    shared=$(call INFO memory | field maxmemory_effective)
    [[ $shared -gt 0 && $shared -le $wanted_capacity ]] || check_memory
fi
[[ ${changed[*]} != *sync* || $(value wanted sync-replication) != yes ]] || check_sync_replicas

if $changes_layout; then change_layout; else set_options wanted; fi
# A shared maxmemory would override that of the restarted pods.
! differs maxmemory || edit CLUSTER CONFIG-UNSET maxmemory
[ "$SHOAL_CLUSTER_SECRET" = "$WANTED_SECRET" ] || rotate_secret
! $changes_password || set_passwords
