#!/bin/bash
# Runs the archiver or the standby's follower, promotes the standby, or restores ARCHIVE, which may
# also be a backup. The first argument is archive, standby, promote or restore, and the others are
# further options for that command. With ready, the script is the pod's readiness probe.
set -euo pipefail
: "${NAME:?}" "${DOMAIN:?}" "${ARCHIVE:?}"
role=$1
idle=${TMPDIR:-/tmp}/idle
followed=${TMPDIR:-/tmp}/followed
if [ "$role" = ready ]; then
    [ ! -e "$idle" ] || exit 0
    exec 3<>/dev/tcp/127.0.0.1/9121 || exec 3<>/dev/tcp/::1/9121
    printf 'GET /ready HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n' >&3
    read -r _ status _ <&3
    tail -n 1 <&3
    # An earlier image has no /ready.
    [[ $status = 200 || $status = 404 ]]
    exit
fi
read -ra tls <<<"${TLS:-}"
options=("${@:2}" --yes "${tls[@]}")
if [[ $* = *--metrics-port* ]]; then
    if [[ ${POD_IP:-} = *:* ]]; then options+=(--bind ::); else options+=(--bind 0.0.0.0); fi
elif [[ $role = archive || $role = standby ]]; then
    options+=(--metrics-port 9121)
fi
trap 'kill %% 2>/dev/null || true; exit 0' TERM

# Waits for a pod that is ready, and sets node to it. The first three pods are never drained.
find_node() {
    local pod
    while true; do
        for pod in 0 1 2; do
            node=$NAME-$pod.$DOMAIN:6379
            ! shoal ping --cluster "$node" "${tls[@]}" || return 0
        done
        sleep 2
    done
}

# The container must outlive the follower, because a promotion runs in it and ends the follower.
follow() {
    local info
    rm -f "$idle"
    while true; do
        if info=$(shoal call "$node" --node "$node" "${tls[@]}" INFO replication); then
            [[ $info = *' standby:1'* ]] || break
            touch "$followed"
            shoal restore "$ARCHIVE" "$node" --follow "${options[@]}" &
            # Bash handles a signal during wait, but not during a command. Status 3 means that a
            # promotion or another follower has taken over.
            wait $! || [ $? -ne 3 ] || break
        fi
        sleep 2
        find_node
    done
    if [[ ${IS_INSTALL:-} = true && ! -e $followed ]]; then
        echo "The cluster is no standby, so nothing is copied. If it has been promoted, set standby.enabled=false." \
            "For a new standby, use another release name, or delete the old volume claims"
    else
        touch "$idle"
        echo "The cluster has been promoted, or has another follower. To remove this pod, set standby.enabled=false"
    fi
    while true; do sleep 2; done
}

find_node
case $role in
archive) exec shoal backup "$node" "$ARCHIVE" --follow "${options[@]}" ;;
promote) exec shoal restore "$ARCHIVE" "$node" --promote "${options[@]}" ;;
restore) exec shoal restore "$ARCHIVE" "$node" "${@:2}" "${tls[@]}" ;;
standby) follow ;;
*)
    echo "Usage: $0 archive|standby|promote|restore|ready [OPTION...]" >&2
    exit 2
    ;;
esac
