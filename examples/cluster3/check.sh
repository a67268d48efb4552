#!/usr/bin/env bash
# Runs the commands of docs/operate/by-hand.md with the files in this directory. Flags replace the
# names, ports and directories that must be different on this machine.
set -euo pipefail
cd "$(dirname "$0")"
WEIR=${WEIR:-weir}
dir=$(mktemp -d)
chmod 755 "$dir" # as root, builds run as another user
pids=()
stop() {
	status=$?
	for pid in "${pids[@]}"; do kill "$pid" 2>/dev/null || true; done
	for pid in "${pids[@]}"; do wait "$pid" 2>/dev/null || true; done
	[ $status -eq 0 ] || tail -n 20 "$dir"/*.log >&2
	rm -rf "$dir"
}
trap stop EXIT

# Like NoNewPrivileges in ../systemd/weir-server.service.
confined=()
if command -v setpriv >/dev/null; then confined=(setpriv --no-new-privs); fi

# Find free ports below the range that the kernel uses for outgoing connections.
ports=(0 1 2 3 11 12 13 20)
read -r below _ 2>/dev/null </proc/sys/net/ipv4/ip_local_port_range || below=32768
[ "$below" -gt 12000 ] || below=32768
all_free() {
	for port in "${ports[@]}"; do
		! (: <>"/dev/tcp/127.0.0.1/$((base + port))") 2>/dev/null || return 1
	done
}
for _ in $(seq 100); do
	base=$((10000 + RANDOM % (below - 10100)))
	! all_free || break
done
address() { echo "127.0.0.1:$((base + $1))"; }

"$WEIR" tls ca create --dir "$dir/tls" >/dev/null
for i in 1 2 3; do
	"$WEIR" tls cert create --dir "$dir/tls" --name "n$i" --host 127.0.0.1 >/dev/null
done
for i in 1 2 3; do
	join=()
	for j in 1 2 3; do [ $i = $j ] || join+=(--join "$(address $j)"); done
	"${confined[@]}" "$WEIR" server --config node.yaml --name "n$i" --data-dir "$dir/n$i" --tls-dir "$dir/tls/n$i" \
		--listen "$(address $i)" --advertise "$(address $i)" --http-listen "$(address $((i + 10)))" \
		"${join[@]}" >"$dir/n$i.log" 2>&1 &
	pids+=($!)
done
"$WEIR" admin init --tls-dir "$dir/tls/n1" --node "$(address 1)" --node "$(address 2)" --wait 60s \
	--file "$dir/admin.cap" 2>"$dir/admin.log"
export WEIR_CAPABILITY=$dir/admin.cap
"$WEIR" pool create linux --worker-cap "$dir/worker.cap" 2>>"$dir/admin.log"
"$WEIR" client add ci --rate 20 --file "$dir/ci.cap" 2>>"$dir/admin.log"

user=$(id -un)
[ "$(id -u)" -ne 0 ] || user=nobody
env -u WEIR_CAPABILITY "$WEIR" worker --config worker.yaml --connect "$dir/worker.cap" --name w1 \
	--state-dir "$dir/state" --work-dir "$dir/work" --job-user "$user" --min-free 0 --metrics-listen "$(address 20)" >"$dir/worker.log" 2>&1 &
pids+=($!)

[ "$("$WEIR" raft list -o json=v2 | grep -c '"name"')" -eq 3 ] || { echo "cluster3: not three members" >&2; exit 1; }
said=$("$WEIR" submit --connect "$dir/ci.cap" --pool linux --label os=linux -- echo built 2>"$dir/submit.log")
case $said in *built*) ;; *) echo "cluster3: no build: $said" >&2; exit 1 ;; esac
# has waits until a metrics page contains a line. The third node may still be starting.
has() { # LINE CURL'S ARGUMENTS...
	for _ in $(seq 300); do
		if curl -sS "${@:2}" 2>&1 | tee "$dir/metrics" | grep -Fx "$1" >/dev/null; then return; fi
		sleep 0.2
	done
	echo "cluster3: no '$1' in the metrics, but $(tail -n 3 "$dir/metrics")" >&2
	exit 1
}
if command -v curl >/dev/null; then
	for i in 1 2 3; do
		has 'weir_raft_ready 1' --cacert "$dir/tls/n1/ca.pem" "https://$(address $((i + 10)))/metrics"
	done
	has 'weir_worker_attempts_total{outcome="succeeded"} 1' "http://$(address 20)/metrics"
fi
echo "cluster3: three nodes, a worker and a build from these files"

PATH=$PATH:/usr/sbin
if ! command -v haproxy >/dev/null; then
	echo "cluster3: haproxy is not installed, so haproxy.cfg was not checked"
	[ -z "${WEIR_NO_SKIP:-}" ]
	exit
fi
edits=(-e "s|bind :7000|bind $(address 0)|" -e "s|/etc/haproxy/weir-ca.pem|$dir/tls/ca.pem|" -e 's|maxconn 9000|maxconn 100|')
for i in 1 2 3; do edits+=(-e "s|n$i.example.org:7000 port 7001|$(address $i) port $((base + i + 10))|"); done
sed "${edits[@]}" haproxy.cfg >"$dir/haproxy.cfg"
haproxy -db -f "$dir/haproxy.cfg" >"$dir/haproxy.log" 2>&1 &
pids+=($!)
"$WEIR" cap refresh "$dir/ci.cap" --balancer "$(address 0)" 2>>"$dir/admin.log"
said=$("$WEIR" submit --connect "$dir/ci.cap" --pool linux -- echo built 2>"$dir/submit.log")
case $said in *built*) ;; *) echo "cluster3: no build through haproxy: $said" >&2; exit 1 ;; esac
# Without the others, n3 still has an open port, but is not ready.
kill "${pids[0]}" "${pids[1]}"
for _ in $(seq 300); do
	if grep -q 'weir/n3 is DOWN.*code: 503' "$dir/haproxy.log"; then
		echo "cluster3: haproxy carries a build, and drops a node that is not ready"
		exit
	fi
	sleep 0.2
done
echo "cluster3: haproxy keeps a node that is not ready" >&2
exit 1
