#!/bin/sh
# Starts a node. The secrets reach it on standard input, so they are in no file or command line.
# With --print, the script only prints that input, for the hook.
set -eu

# Prints an option with its value in hexadecimal escapes, which any byte survives.
option() {
    printf '%s "%s"\n' "$1" "$(printf %s "$2" | od -An -v -tx1 | tr -d '\n' | sed 's/ /\\x/g')"
}

: "${SHOAL_CLUSTER_SECRET:?the key cluster-secret of the Secret is empty}"
: "${CLIENT_PASSWORD:?the key password of the Secret is empty}"

# An earlier image cannot parse this recommended option, and it would overrule an explicit auto.
unsharded=
if shoal --help 2>&1 | grep -q '^ *shoal shard ' &&
    ! grep -Eiqs '^ *cluster-(start-unsharded |autopilot-shards +"?auto)' "${0%/*}/shoal.conf" "${0%/*}/shared.conf"; then
    unsharded='cluster-start-unsharded yes'
fi

input="$unsharded
$(option cluster-auth-secret "$SHOAL_CLUSTER_SECRET")
$(option requirepass "$CLIENT_PASSWORD")
$(option sentinel-requirepass "${SENTINEL_PASSWORD:-}")"
if [ "${1:-}" = --print ]; then
    printf '%s\n' "$input"
    exit
fi

if [ -z "${ZONE:-}" ]; then
    echo "This pod has no label topology.kubernetes.io/zone. Its failure domain is $NODE_NAME" >&2
fi
exec shoal /etc/shoal/shoal.conf "$@" --availability-zone "${ZONE:-$NODE_NAME}" - <<END
$input
END
