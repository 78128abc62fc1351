#!/bin/bash
# The hook. It passes the new configuration to `shoal apply` before Helm changes any object, and a
# failure ends the installation, upgrade or rollback. /installed has the release's current
# ConfigMap, and /wanted the new one. With the argument adopt, it runs after an installation on
# volumes that may hold a cluster, and with rollback, before a rollback.
set -euo pipefail
: "${NAME:?}" "${DOMAIN:?}" "${PATIENCE:?}" "${SELECTOR:?}"
read -ra tls <<<"${TLS:-}"

fail() {
    echo "$*" >&2
    exit 1
}

# Prints an option or a fact of the release. The arguments are installed or wanted, and the name.
value() {
    awk -v name="$2" 'tolower($1) == name { value = $2 } END { print value }' "/$1"/{release,shoal}.conf | tr -d '"'
}

differs() {
    [ "$(value installed "$1")" != "$(value wanted "$1")" ]
}

bytes() {
    sed 's/[kmg]/\U&/; s/[bB]/i/' <<<"$1" | numfmt --from auto --invalid ignore
}

# Succeeds if a number or a size falls. 0 is unlimited.
falls() {
    local old new
    old=$(bytes "$(value installed "$1")") new=$(bytes "$(value wanted "$1")")
    differs "$1" && [ "$new" != 0 ] && ! { [ "$old" != 0 ] && [ "$new" -ge "$old" ]; }
}

configuration() {
    cat /wanted/shoal.conf && sh /wanted/start.sh --print
}

# Prints the lines that match a pattern, and that only one release has. The arguments are that
# release, the other one, and the pattern.
only_in() {
    grep -Ei "^\s*($3)" "/$1/shoal.conf" | grep -vxFf "/$2/shoal.conf" || true
}

# Shortens each user's line to its name, because its rules have the hashes of its passwords.
hide_rules() {
    sed -E 's/^((without )?\s*user\s+\S+).*/\1/I'
}

# Operators may create users and set options by command, so only those of the installed release are
# removed.
apply() {
    local count members
    count=$(value installed nodes)
    members=$(seq -s , -f "$NAME-%g.$DOMAIN:6379" 0 $((${count:-3} - 1)))
    configuration |
        SHOAL_CLUSTER_SECRET=${RUNNING_SECRET:-} shoal apply - "$members" \
            --yes --timeout "$PATIENCE" "${tls[@]}" --before-restart --previous /installed/shoal.conf \
            --nodes "$(value wanted nodes)" --drain "$NAME-$(value wanted nodes).." \
            --memory-limit "$(value wanted memory-limit)" --highest-first "$@"
}

has_other_credentials() {
    differs secret || [ "${INSTALLED_SECRET:-} ${INSTALLED_PASSWORD:-} ${INSTALLED_PREVIOUS_PASS:-}" != \
        "$SHOAL_CLUSTER_SECRET $CLIENT_PASSWORD ${SHOAL_PREVIOUS_PASS:-}" ]
}

# Prints the changes that are unsafe or have no effect without `shoal apply`.
changes() {
    local name
    {
        only_in wanted installed 'cluster-autopilot|cluster-name|sync-re|min-sync|standby|user\s'
        only_in installed wanted 'sync-re|min-sync|standby|user\s' | sed 's/^/without /'
    } | hide_rules
    for name in nodes maxmemory memory-limit; do
        ! falls $name || echo "$name $(value wanted $name)"
    done
    # These options choose the files from which a node starts.
    for name in appendonly appenddirname appendfilename cluster-config-file dbfilename dir; do
        ! differs $name || echo "$name $(value wanted $name)"
    done
    if [ -n "$(value installed certificates)" ] && differs certificates && has_pods; then
        echo "other certificates, whose CA the nodes must trust"
    fi
    ! has_other_credentials || echo "other credentials"
}

refuse_changes() {
    local list
    list=$(changes)
    [ -z "$list" ] || fail "$1"$'\n'"$list"
}

has_pods() {
    getent hosts "$DOMAIN" >/dev/null
}

has_apply() {
    [[ $(shoal --help 2>&1) = *'shoal apply '* && $(shoal apply --help) = *--previous* ]] && return
    echo "This image is older than the chart, so the configuration is neither validated nor applied" >&2
    return 1
}

if [ ! -e /installed/shoal.conf ]; then
    has_apply || exit 0
    # The installation may be about to create the Secret.
    export SHOAL_CLUSTER_SECRET=${SHOAL_CLUSTER_SECRET:-placeholder-for-validation} CLIENT_PASSWORD=${CLIENT_PASSWORD:-placeholder}
    configuration | shoal apply - --partial
    exit
fi
: "${SHOAL_CLUSTER_SECRET:?the Secret lacks the key cluster-secret}" "${CLIENT_PASSWORD:?the Secret lacks the key password}"

if [ "${1:-}" = adopt ]; then
    has_apply || exit 0
    # No restart follows.
    until apply --allow-outage || [ $? = 5 ]; do
        [ $SECONDS -lt "$PATIENCE" ] || fail "The volumes may still have earlier settings and an earlier password." \
            "Once the pods are ready, run helm upgrade with the same values"
        sleep 3
    done
    exit
fi

# Helm restores the earlier Secret and values as they were, so only a refusal keeps the current ones.
if [ "${1:-}" = rollback ] && { has_other_credentials || [ -n "$(only_in wanted installed 'user\s')" ]; }; then
    fail "That revision has other passwords, users or secrets, which may have been revoked since." \
        "Use helm upgrade with its other values instead. 'helm get values --revision' prints them"
fi
if differs tls-cluster && has_pods; then
    fail "Nodes with and without TLS cannot reach each other, so all pods must restart together." \
        "WITHOUT VOLUMES (persistence.enabled), THAT DELETES ALL DATA. If the pods have volumes," \
        "run 'kubectl scale statefulset $NAME --replicas 0', wait until they are gone, and try again"
fi
if ! has_apply; then
    refuse_changes "Use helm upgrade with a newer image in hook.image, or change the image alone, without these changes:"
    exit
fi

status=0
apply ${ALLOW_OUTAGE:+--allow-outage} || status=$?
# Status 5 means that `config` overrides the password, or names an aclfile that the hook lacks.
[ $status != 5 ] || has_other_credentials || exit 0
# Status 3 means that the configuration is valid, and that the cluster is down.
[ $status = 3 ] || exit $status
if [[ $(changes) = *'other certificates'* ]]; then
    fail "The nodes and the new certificates must trust each other's CA"
fi
refuse_changes "These changes need a running cluster:"
! has_pods || echo "A rolling update stalls while the cluster is down. Once the StatefulSet has changed, run:" \
    "kubectl delete pods --selector $SELECTOR"
