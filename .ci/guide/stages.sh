# shellcheck shell=bash disable=SC2029,SC2154 # The guide and .ci/tutorial set the variables.
# The functions that the guide's `stage` and `until` comments call, to cause incidents and to check
# results. The data is 1,000 orders, which every procedure must keep or bring back.

data=/var/lib/shoal/cluster

proxy() { timeout 60 redis-cli -h "${host:-db.example}" -p 6380 "$@"; }
# The keys have different slots, so each needs a command of its own.
has_all_orders() {
    [ "$(printf 'get %s\n' app:order:{1..1000} | host=${1:-} proxy | grep -cx paid)" = 1000 ]
}
unlink_orders() {
    [ "$(printf 'unlink %s\n' app:order:{1..100} | proxy | grep -cx '[01]')" = 100 ]
}
delete_orders() { eventually unlink_orders; }
spoil_orders() {
    eventually proxy -e set app:order:1 wrong && eventually proxy -e set app:order:2 wrong
}
refuses() { proxy auth "$1" "$2" | grep WRONGPASS; }
is_ready() { shoal ping --cluster --wait 600 "${@/%/:6379}"; }
set_option() { echo "$*" >>shoal.conf && shoal apply shoal.conf "$NODE"; }
add_user() { set_option user "$1" on '>secret' +ping; }

start_old_server() {
    redis-server --dir "$work" --requirepass old-password --daemonize yes
    eventually shoal ping -a old-password old.example:6379
    printf 'set app:order:%s paid\n' {1..1000} |
        REDISCLI_AUTH=old-password redis-cli -h old.example >/dev/null
}

find_primary() {
    for m in $MACHINES; do
        curl --silent --fail --output /dev/null "http://$m:9121/primary" && echo "$m" && return
    done
}

# The later commands of the guide are written for a cluster without TLS.
turn_tls_off() {
    sed -i '/^port 0/d; /^tls-/d' node.conf
    copy_conf node.conf db-{0,1,2}.example
    for m in $MACHINES; do ssh "$m" systemctl stop shoal@cluster; done
    for m in $MACHINES; do ssh "$m" systemctl start shoal@cluster; done
    is_ready db-{0,1,2}.example
    eventually has_all_orders
}

has_home() { grep --null-data ^HOME=/ "/proc/$(<"/run/units/$1.pid")/environ"; }
run_cron_job() { env --ignore-environment PATH=/usr/bin:/bin sh -c "$(cut -d' ' -f7- "$1")"; }

# Sets TIME to the next second, and waits until the archive has passed it.
archive_passes_now() {
    TIME=$(date --utc --date '+1 second' +%FT%TZ)
    eventually archive_is_past "$TIME"
}
archive_is_past() {
    local last
    last=$(shoal backup --list /srv/archive | awk '/^Restorable/ { last = $2 " " $4 } END { print last }')
    [[ ${last#* } > $1 ]] || return 1
    # A gap may have covered the requested second.
    [[ ${last% *} < $1 ]] || TIME=${last#* }
}
flush_by_mistake() { archive_passes_now && proxy -e flushall; }
time_before_flush() { shoal backup --list /srv/archive | sed -n 's/.*--until //p' | head -n 1; }

is_down() { redis-cli -h "$1" cluster info 2>&1 | grep -E 'cluster_state:fail|cannot confirm its users'; }

has_two_shards() {
    shoal top --once "$NODE" | grep -Ez 'autopilot idle(.*primary[a-z, ]* [789][0-9]{3} ){2}'
}

# Grows the cluster to two shards, and destroys the one that has fewer voters.
lose_a_shard() {
    local shards
    copy_conf node.conf db-6.example
    start_nodes db-6.example
    is_ready db-6.example
    echo 'cluster-autopilot-shards 2' | shoal apply - "$NODE" --partial
    eventually has_two_shards
    archive_passes_now
    shards=$(shoal top --json "$NODE" | jq --slurp 'map(select(.event == "node"))
        | group_by(.primary // .node) | sort_by(map(select(.voter)) | length) | map(map(.node))')
    NODE=$(jq --raw-output '.[1][0]' <<<"$shards")
    for address in $(jq --raw-output '.[0][]' <<<"$shards"); do
        destroy "$(getent hosts "${address%:*}" | awk '{ print $2 }')"
    done
}

lose_the_cluster() {
    archive_passes_now
    destroy db-{0..7}.example
    provision db-{0..3}.example
    sed -i 's/db-4.example/db-1.example/; s/db-5.example/db-2.example/' env.sh node.conf
    # The remaining incidents happen to a cluster that is one server.
    sed -i '/^cluster-unsharded-databases /d' shoal.conf
    # shellcheck source=/dev/null
    . ./env.sh
}

fill_disk() {
    ssh "$1" 'mount -o remount,size=64m /var/lib/shoal; ! cat /dev/zero >/var/lib/shoal/other'
    head -c 100000 /dev/zero | proxy -x set app:large
}
is_replica() { redis-cli -h "$1" info replication | grep role:slave; }
free_disk() {
    # The autopilot must have moved the primary away from the full disk.
    eventually is_replica "$1"
    ssh "$1" 'rm /var/lib/shoal/other; mount -o remount,size=1g /var/lib/shoal'
    eventually shoal doctor "$NODE"
}

fill_memory() {
    set_option maxmemory-rss 128mb
    for n in {1..1000}; do
        head -c 500000 /dev/zero | proxy -x set "app:report:$n" | grep OOM && return
    done
    return 1
}

corrupt() { ssh "$1" "printf 'not a command\r\n' | tee -a $data/appendonlydir/*.incr.aof"; }
damage_aof() {
    is_ready db-{0,1,2}.example
    ssh "$1" systemctl stop shoal@cluster
    corrupt "$1"
    ssh "$1" systemctl start shoal@cluster
}
damage_all_aofs() {
    is_ready db-{0,1,2}.example
    for m in $MACHINES; do ssh "$m" systemctl stop shoal@cluster; done
    for m in $MACHINES; do
        corrupt "$m"
        ssh "$m" ': >/var/log/shoal/cluster.log; systemctl start shoal@cluster'
        eventually grep 'This node has damaged files' "$work/$m/cluster.log"
    done
}
repeat_on() { eval "${block//db-0.example/$1}"; }

lose_nodes_conf() {
    is_ready db-{0,1,2}.example
    ssh "$1" "systemctl stop shoal@cluster && rm $data/nodes.conf && systemctl start shoal@cluster"
}

is_busy() { redis-cli -h "$1" ping | grep BUSY; }
run_endless_script() {
    redis-cli -h "$1" eval 'while true do end' 0 &
    eventually is_busy "$1"
}

exhaust_connections() {
    local connection
    set_option maxclients 40
    for _ in {1..50}; do
        # shellcheck disable=SC2034 # The connections only need to stay open.
        exec {connection}<>/dev/tcp/db-0.example/6380
    done
    host=db-0.example proxy ping 2>&1 | grep 'max number of clients reached'
}

start_with_wrong_secret() {
    sed 's/^cluster-auth-secret .*/&0/' node.conf >wrong.conf
    copy_conf wrong.conf "$1"
    start_nodes "$1"
}
