#!/bin/sh
# Boots this machine's own Debian, with systemd, in the namespaces that it is started in:
# the machine's files are the lower layer of a root in memory, which takes what is written.
# There DIR/check.sh runs, and writes DIR/log.
set -eu
dir=$1
mount -t tmpfs tmpfs "$dir/root"
cd "$dir/root"
mkdir changed work root
mount -t overlay -o "lowerdir=/,upperdir=$PWD/changed,workdir=$PWD/work" overlay root
cd root
mount -t proc proc proc
mount --bind proc/sys proc/sys # the kernel's settings are the machine's
mount -o remount,bind,ro proc/sys
mount --bind proc/sys/net proc/sys/net # except those of the network, which has its own namespace
mount -o remount,bind,rw proc/sys/net
mount -t sysfs -o ro sysfs sys
if [ -z "${CONTROLLERS:-}" ]; then
	mount -t cgroup2 cgroup2 sys/fs/cgroup
else # the machine's kernel has these in cgroups of version 1
	mount -t tmpfs -o mode=755 tmpfs sys/fs/cgroup
	mkdir sys/fs/cgroup/unified
	mount -t cgroup2 cgroup2 sys/fs/cgroup/unified
	for options in $CONTROLLERS; do
		mkdir "sys/fs/cgroup/${options#name=}"
		mount -t cgroup -o "$options" cgroup "sys/fs/cgroup/${options#name=}"
	done
fi
mount -t tmpfs tmpfs run
mount -t tmpfs tmpfs tmp
mount -t tmpfs -o mode=755 tmpfs dev
mkdir dev/shm dev/pts dev/net
mount -t devpts -o newinstance,ptmxmode=666,mode=620,gid=5 devpts dev/pts
ln -s /proc/self/fd dev/fd
ln -s pts/ptmx dev/ptmx
for device in null zero full random urandom tty net/tun; do
	[ -e /dev/$device ] || continue
	touch dev/$device
	mount --bind /dev/$device dev/$device
done
mkdir srv/packages
mount --bind "$dir" srv/packages
# The machine's own services, and what a system needs for its devices and disks.
find etc/systemd/system usr/lib/systemd/system/*.target.wants -mindepth 1 -delete
ln -sf true usr/bin/mandb # takes seconds for each package
rm -f etc/machine-id
touch etc/machine-id
cat >etc/systemd/system/check.service <<END
[Unit]
DefaultDependencies=no
Wants=systemd-journald.service
After=systemd-journald.service
SuccessAction=exit-force
FailureAction=exit-force
[Service]
Type=oneshot
ExecStart=/bin/sh -eux /srv/packages/check.sh
StandardOutput=append:/srv/packages/log
StandardError=append:/srv/packages/log
END
pivot_root . mnt
exec env -i container=weir PATH=/usr/sbin:/usr/bin:/sbin:/bin \
	sh -c 'umount -l /mnt; exec /lib/systemd/systemd --unit=check.service' </dev/null
