#!/bin/sh
# Runs after a removal, which keeps configuration and data. A purge by dpkg deletes them, except
# on other file systems. It keeps the users, who may own other files.
set -eu
case "${1:-}" in remove | purge | 0) ;; *) exit 0 ;; esac

if [ -d /run/systemd/system ]; then systemctl daemon-reload; fi
if [ "$1" = purge ]; then
	for dir in /etc/weir /var/lib/weir /var/lib/weir-worker /var/lib/weir-work /var/log/weir; do
		rm -rf --one-file-system "$dir" || echo "weir: could not delete all of $dir"
	done
fi
