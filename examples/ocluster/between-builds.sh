#!/usr/bin/env bash
# Runs a command that restarts gateways or HAProxy, at a moment when that fails no CI service's build.
# It needs weir, jq and curl, and an operator's capability in WEIR_CAPABILITY.
set -euo pipefail
if [ $# -lt 2 ]; then
	echo "usage: $0 GATEWAY:PORT[,GATEWAY:PORT...] COMMAND [ARG...]" >&2
	exit 2
fi
IFS=, read -r -a gateways <<<"$1"
shift
weir=${WEIR:-weir}

# The gateways' certificates are self-signed, and the requests carry no secret.
fetch_page() { curl --silent --fail --insecure --noproxy '*' --max-time 10 "https://$1"; }

paused=()
unpause_pools() {
	for pool in "${paused[@]}"; do
		"$weir" pool unpause "$pool" || echo "pool $pool may still be paused: run weir pool unpause $pool" >&2
	done
}

# Pools that are paused already stay so afterwards.
pause_pools() {
	local pools
	pools=$("$weir" pool list -o json=v2 | jq -r '.pools[]? | select(.pause == null) | .name')
	for pool in $pools; do
		paused+=("$pool")
		"$weir" pool pause "$pool" --reason "the gateways for OCluster are about to restart"
	done
}

await_running_jobs() {
	local job told=
	while true; do
		job=$("$weir" jobs --state running --limit 1 -o json=v2 | jq -r '.jobs[]?.id')
		[ -n "$job" ] || return 0
		[ "$job" = "$told" ] || echo "waiting for job $job"
		told=$job
		sleep 1
	done
}

# A job has finished before its client has the end of its log, and its result.
await_clients() {
	local builds told=
	while true; do
		builds=$(fetch_page "$1/metrics" | sed -n 's/^weir_gateway_started_builds //p') || true
		case $builds in
		0) return ;;
		'')
			echo "$1 is down, or too old to count builds: press Enter once the CI services show no running build"
			read -r
			return
			;;
		esac
		[ "$builds" = "$told" ] || echo "waiting for the clients of $1 to get logs and results: $builds builds"
		told=$builds
		sleep 1
	done
}

trap unpause_pools EXIT
pause_pools
await_running_jobs
for gateway in "${gateways[@]}"; do
	await_clients "$gateway"
done
"$@"
