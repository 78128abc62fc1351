# shellcheck shell=bash disable=SC2029,SC2154 # .ci/tutorial sets $root, $binary and $work.
# The machines of the operator's guide. The shell that sources this file is the admin machine and
# the load balancer. Every other machine is a network and a mount namespace on a private bridge.

# Guards a real system against the mounts below.
[ $$ -eq 1 ] || exit 1

for directory in /run /srv /var/lib /var/log; do
    mount -t tmpfs -o mode=755 tmpfs $directory
done
for directory in /etc /usr; do
    mkdir -p /run/{upper,work}$directory
    mount -t overlay overlay $directory \
        -o lowerdir=$directory,upperdir=/run/upper$directory,workdir=/run/work$directory
done
mkdir -p /etc/{shoal,cron.d,haproxy,systemd/system} /var/lib/shoal /var/log/shoal /run/units \
    /run/machines "$work/admin"
mount --bind "$work/admin" /var/log/shoal

# The files and the user of the package.
install "$binary" /usr/bin/shoal
install -D "$root/node/packaging/recommended.conf" /usr/share/shoal/recommended.conf
cp "$root/node/packaging/helm/shoal/files/alerts.yml" /usr/share/shoal
cp "$root/node/packaging/debian/shoal@.service" /etc/systemd/system
id shoal >/dev/null 2>&1 || useradd --system shoal
install "$root/.ci/guide/systemctl.py" /usr/bin/systemctl
printf '[Service]\nExecStart=/usr/sbin/haproxy -db -n 100 -f /etc/haproxy/haproxy.cfg\n' \
    >/etc/systemd/system/haproxy.service

ip link set lo up
ip link add name lan type bridge
ip address add 10.0.0.1/24 dev lan
ip link set lan up
{
    echo 127.0.0.1 localhost
    echo 10.0.0.1 db.example old.example
    for n in {0..7}; do echo "10.0.0.1$n db-$n.example"; done
    for n in {0..2}; do echo "10.0.0.2$n dr-$n.example"; done
} >/etc/hosts

# Runs a command on a machine. With -t, the operator answers its question with "y".
ssh() {
    if [ "$1" = -t ]; then
        echo y | ssh "${@:2}"
    else
        nsenter --net="/run/machines/$1/net" --mount="/run/machines/$1/mnt" \
            env --ignore-environment PATH="$PATH" bash -c "${*:2}"
    fi
}

# Confirms each plan, as the operator would on a terminal.
shoal() {
    case $* in
        *--yes* | *--dry-run* | *--list* | *--verify*) command shoal "$@" ;;
        'apply shoal.conf') command shoal "$@" ;;
        apply\ * | backup\ * | call\ * | drain\ * | failover\ * | replace\ * | restore\ *)
            command shoal "$1" --yes "${@:2}"
            ;;
        *) command shoal "$@" ;;
    esac
}

# Disconnects the machines, kills their node, and discards their disks.
destroy() {
    local machine
    for machine; do
        [ -e "/run/machines/$machine" ] || continue
        ip link delete "$machine"
    done
    for machine; do
        [ -e "/run/machines/$machine" ] || continue
        ssh "$machine" 'cat /run/units/*.pid 2>/dev/null | xargs -r kill -9'
        kill -9 "$(readlink "/run/machines/$machine" | cut -d/ -f3)"
        rm "/run/machines/$machine"
    done
}

# Creates machines with empty disks, in place of any that have the same names.
provision() {
    local machine pid address
    destroy "$@"
    for machine; do
        read -r pid < <(unshare --net --mount sh -c 'echo $$; exec sleep infinity')
        ln -s "/proc/$pid/ns" "/run/machines/$machine"
        ip link add name "$machine" type veth peer name eth0 netns "$pid"
        ip link set "$machine" master lan up
        read -r address _ < <(getent hosts "$machine")
        install -d -o shoal "$work/$machine"
        ssh "$machine" "set -e
            ip link set lo up
            ip address add $address/24 dev eth0
            ip link set eth0 up
            for directory in /etc/shoal /var/lib/shoal /run/units; do
                mount -t tmpfs -o mode=755 tmpfs \$directory
            done
            mount --bind '$work/$machine' /var/log/shoal
            : >/var/log/shoal/cluster.log; chown shoal /var/log/shoal/cluster.log"
    done
}

provision db-{0..7}.example dr-{0..2}.example
