#!/bin/sh
# Runs after an installation or upgrade. The first argument is "configure" from dpkg, or the
# number of installed versions from rpm.
set -eu
case "${1:-}" in configure | [1-9]*) ;; *) exit 0 ;; esac

add_user() { # NAME HOME
	getent group "$1" >/dev/null || groupadd --system "$1"
	getent passwd "$1" >/dev/null ||
		useradd --system --gid "$1" --home-dir "$2" --no-create-home --shell /usr/sbin/nologin "$1"
}
add_user weir /var/lib/weir      # the server
add_user weir-build /nonexistent # commands of builds

[ -d /etc/weir ] || install -d /etc/weir # install would reset the mode of one that exists
[ -d /etc/weir/tls ] || install -d -o weir -g weir -m 700 /etc/weir/tls
[ -d /var/lib/weir ] || install -d -o weir -g weir -m 700 /var/lib/weir

log=/var/log/weir/upgrades.log
if [ -e "$log" ]; then is_upgrade=true; else is_upgrade=false; fi
if [ ! -e "$log" ] || ! getent passwd weir-web >/dev/null; then # also an upgrade from a release without weir-web
	[ -e /etc/weir/web.yaml ] || install -m 644 /usr/share/weir/web.yaml /etc/weir/
fi
add_user weir-web /var/lib/weir-web
if [ ! -e "$log" ]; then # first installation; later, missing files were deleted on purpose
	for file in node.yaml worker.yaml; do
		[ -e "/etc/weir/$file" ] || install -m 644 "/usr/share/weir/$file" /etc/weir/
	done
	[ -d /var/log/weir ] || install -d /var/log/weir
fi
was=$(tail -n 1 "$log" 2>/dev/null | cut -d ' ' -f 5)
if [ "$was" != "$VERSION" ]; then
	echo "$(date -u +%Y-%m-%dT%H:%M:%SZ) from ${was:-none} to $VERSION" >>"$log"
fi

# The units of releases up to 0.3.0 gave the worker no home directory. With one, it would lend root's
# registry logins to all clients, so a worker that has run before stays without.
if [ ! -e /etc/weir/.worker-home-checked ]; then
	if $is_upgrade && [ -d /var/lib/weir-worker ] && [ ! -f /etc/systemd/system/weir-worker.service ]; then # a masked unit is no file
		mkdir -p /etc/systemd/system/weir-worker.service.d
		cat >/etc/systemd/system/weir-worker.service.d/00-no-home.conf <<-END
			# From an upgrade of weir. To let the worker use root's docker login and git configuration,
			# delete this file, run systemctl daemon-reload, and restart weir-worker.
			# registry-logins-for in worker.yaml limits the logins to some clients.
			[Service]
			User=
		END
		echo "weir-worker still ignores root's docker login and git configuration. To change that, see"
		echo "  /etc/systemd/system/weir-worker.service.d/00-no-home.conf"
	fi
	touch /etc/weir/.worker-home-checked
fi

if [ -e /usr/local/bin/weir ]; then
	echo "Warning: /usr/local/bin/weir hides the package's program. Delete it and the units of"
	echo "weir setup, /etc/systemd/system/weir-*.service, then restart weir's services."
fi

[ -d /run/systemd/system ] || exit 0
systemctl daemon-reload

# outdated returns whether a service still runs the replaced program.
outdated() {
	pid=$(systemctl show --property MainPID --value "$1")
	[ "$(readlink "/proc/$pid/exe")" = "/usr/bin/weir (deleted)" ]
}
worker_property() { systemctl show --property "$1" --value weir-worker; }
action=$(worker_property SuccessAction)
if [ "${action:-none}" != none ]; then
	echo "Warning: stopping or restarting weir-worker ends this machine (SuccessAction=$action)."
	echo "Replace its drop-in with the one in /usr/share/doc/weir/docs/operate/autoscaling.md."
fi
# weir setup upgrade restarts a worker itself, after the nodes and when its turn has come.
if [ -z "${WEIR_SETUP_UPGRADE:-}" ] && outdated weir-worker; then
	case "$(worker_property Restart) ${action:-none}" in
	"always none" | "on-success none")
		# The worker exits when its builds have ended, and systemd starts it again.
		systemctl kill --kill-who=main --signal=USR2 weir-worker
		echo "weir-worker takes no new builds and restarts as $VERSION when its running builds have ended."
		echo "To see them, run 'weir worker show POOL NAME' or 'journalctl -u weir-worker'."
		;;
	*) # It would stay down, and an autoscaled machine would power off in the middle of this upgrade.
		echo "weir-worker runs the previous version until it is restarted, because systemd"
		echo "would not start it again if it exited."
		;;
	esac
fi
if outdated weir-web; then
	systemctl try-restart --no-block weir-web # visitors stay signed in
fi
if outdated weir-server; then
	echo "weir-server still runs the previous version. Run 'weir setup upgrade' where the"
	echo "cluster's directory is, or restart one node at a time with"
	echo "  systemctl restart weir-server"
	echo "and wait until 'weir status' shows every node as ready before you restart the next."
fi
