# An administrator's way with the packages OLD and NEW of weir, on a machine with systemd.
set +x
cd /srv/packages
until_() { # COMMAND... holds, within a minute
	for _ in $(seq 600); do
		if "$@" >/dev/null 2>&1; then return; fi
		sleep 0.1
	done
	echo "not within a minute: $*"
	journalctl --no-pager --lines 50
	exit 1
}
not() { if "$@"; then exit 1; fi; } # set -e lets "! COMMAND" pass
failed() { [ "$(systemctl is-active "$1")" = failed ]; }
pid() { systemctl show --property MainPID --value "$1"; }
owner() { stat --format '%U %a' "$1"; }
set -x

# Installing makes users and directories, and starts nothing.
dpkg -i old.deb
not systemctl is-enabled weir-server weir-worker weir-web
not pgrep -x weir
id weir-build
[ "$(owner /etc/weir/tls)" = "weir 700" ]
[ "$(owner /var/lib/weir)" = "weir 700" ]
systemd-analyze verify --man=no weir-server.service weir-worker.service weir-web.service

# What is not configured says so, and is not tried for ever.
systemctl start weir-server weir-worker
until_ failed weir-server
until_ failed weir-worker
journalctl --no-pager -o cat -u weir-server -u weir-worker
journalctl --no-pager -o cat -u weir-server | grep -q '^weir: .*/etc/weir/'
journalctl --no-pager -o cat -u weir-worker | grep -q '^weir: .*/etc/weir/worker.cap'

# A cluster of one node.
weir tls ca create --dir /root/tls
weir tls cert create --dir /root/tls --name n1 --host 127.0.0.1
install -o weir -g weir -m 600 /root/tls/n1/* /etc/weir/tls/
sed -i 's/^advertise:.*/advertise: 127.0.0.1:7000/; s/^bootstrap-expect:.*/bootstrap-expect: 1/; /^join:/d; /^  - n/d' /etc/weir/node.yaml
sed -i 's/^min-free:.*/min-free: 0/' /etc/weir/worker.yaml
systemctl enable --now weir-server
export WEIR_CAPABILITY=/root/admin.cap
weir admin init --tls-dir /root/tls/n1 --node 127.0.0.1:7000 --wait 60s --file /root/admin.cap
weir pool create linux --worker-cap /etc/weir/worker.cap
weir client add ci --file /root/ci.cap
systemctl enable --now weir-worker

# The web pages, and a visitor who signs in.
weir cap create read --file /root/read.cap
install -o weir-web -m 600 /root/read.cap /etc/weir/web.cap
systemctl enable --now weir-web
visit() { curl --fail --silent --noproxy '*' --output /dev/null --cookie /root/cookies --cookie-jar /root/cookies "$@"; }
until_ visit --data-urlencode capability@/root/ci.cap http://localhost:7080/sign-in
[ "$(owner /var/lib/weir-web/web-session.key)" = "weir-web 600" ]
web=$(pid weir-web)

# An upgrade while a build runs: the worker restarts after it, the node does not restart.
submit() { weir submit --connect /root/ci.cap --pool linux -- sh -c "$1"; }
submit 'echo begun; while ! [ -e /srv/packages/upgraded ]; do sleep 0.1; done; echo ended' >build &
build=$!
until_ grep begun build
worker=$(pid weir-worker)
server=$(pid weir-server)
has_home() { tr '\0' '\n' <"/proc/$(pid weir-worker)/environ" | grep ^HOME=/root; }
has_home
rm /etc/weir/.worker-home-checked # as if the old package were of a release whose worker had no home
dpkg -i new.deb >said
cat said
grep "still ignores root's docker login" said
grep 'weir-worker takes no new builds and restarts as 1.3.0' said
grep 'systemctl restart weir-server' said
[ "$(pid weir-worker) $(pid weir-server)" = "$worker $server" ]
touch upgraded
wait $build
grep ended build
submit 'echo another' | grep another
[ "$(pid weir-worker)" != "$worker" ]
[ "$(readlink "/proc/$(pid weir-worker)/exe")" = /usr/bin/weir ]
[ "$(pid weir-server)" = "$server" ]
not has_home
cp /etc/systemd/system/weir-worker.service.d/00-no-home.conf /root/
rm /etc/systemd/system/weir-worker.service.d/00-no-home.conf
/var/lib/dpkg/info/weir.postinst configure # a later upgrade respects that
systemctl restart weir-worker
until_ has_home
cp /root/00-no-home.conf /etc/systemd/system/weir-worker.service.d/
web_restarted() { [ "$(pid weir-web)" != "$web" ] && visit http://localhost:7080/jobs; }
until_ web_restarted
systemctl restart weir-server
until_ weir status
cut -d ' ' -f 2- /var/log/weir/upgrades.log | tr '\n' ';' | grep 'from none to 1.2.3;from 1.2.3 to 1.3.0;'

# An upgrade leaves an autoscaled worker running, and points out a drop-in with which a restart ends the machine.
worker=$(pid weir-worker)
printf '[Unit]\nSuccessAction=exit-force\nSuccessActionExitStatus=1\n[Service]\nRestart=on-failure\n' >/etc/systemd/system/weir-worker.service.d/autoscale.conf
systemctl daemon-reload
dpkg -i new.deb >said
grep 'ends this machine (SuccessAction=exit-force)' said
grep 'runs the previous version until it is restarted' said
weir setup apply /etc/weir/worker.cap 2>&1 | grep 'ends this machine'
submit 'echo autoscaled' | grep autoscaled
[ "$(pid weir-worker)" = "$worker" ]
rm /etc/systemd/system/weir-worker.service.d/autoscale.conf
systemctl daemon-reload

# Removing keeps configuration and data, purging does not.
dpkg --remove weir
not pgrep -x weir
grep 'bootstrap-expect: 1' /etc/weir/node.yaml
[ -s /etc/weir/tls/node-key.pem ]
[ -s /var/lib/weir/log.db ]
[ -s /var/lib/weir-worker/instance-key ]
dpkg --purge weir
for dir in /etc/weir /var/lib/weir /var/lib/weir-worker /var/lib/weir-work /var/lib/weir-web /var/log/weir /etc/systemd/system/weir-worker.service.d; do
	not [ -e $dir ]
done
