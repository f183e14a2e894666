# The first process of the engine's namespaces. It prepares them, and runs its arguments. When it exits, the kernel ends all
# other processes, and removes the mounts and the network.

# The engine's own cgroup tree. Docker can enable controllers only in a cgroup without processes.
mount -t sysfs -o ro sysfs /sys
mount -t cgroup2 cgroup2 /sys/fs/cgroup
mkdir /sys/fs/cgroup/init
echo $$ > /sys/fs/cgroup/init/cgroup.procs

# Docker changes kernel settings. Only those of the network belong to a namespace.
mount --bind /proc/sys/net /proc/sys/net
mount --rbind /proc/sys /proc/sys
mount -o remount,bind,ro /proc/sys

# These hide the sockets, state and settings of an engine that the machine may have.
mount --bind "$ISOLATED_TEST_DIRECTORY" "$ISOLATED_TEST_DIRECTORY"
mkdir "$ISOLATED_TEST_DIRECTORY/state"
mount --bind "$ISOLATED_TEST_DIRECTORY/state" /var/lib
mount -t tmpfs run /run
mkdir /run/etc /run/etc-work /run/bin
mount -t overlay etc -o lowerdir=/etc,upperdir=/run/etc,workdir=/run/etc-work /etc
rm -rf /etc/docker /etc/containerd /etc/resolv.conf
# Without a name server, Docker would forward queries to Google's.
echo nameserver 127.0.0.1 > /etc/resolv.conf
mount -t overlay usr -o "lowerdir=$VARVE_ENGINE/usr:/usr" /usr
mount -o remount,bind,ro /

# The containers' user has to read the files that the test creates.
umask 022

# The package's installation script would create the first link. The second keeps Docker from loading kernel modules.
ln -s /usr/sbin/iptables-nft /run/bin/iptables
ln -s /bin/false /run/bin/modprobe

mkdir -p /run/.docker/cli-plugins
ln -s "$VARVE_COMPOSE" /run/.docker/cli-plugins/docker-compose
ip link set lo up

# With `container`, Docker loads no AppArmor profile. This shell stays, to reap the processes that the engine orphans.
PATH=/run/bin:/usr/sbin:/usr/bin:/sbin:/bin TMPDIR=/run HOME=/run container=test timeout --signal=KILL 15m "$@"
exit
