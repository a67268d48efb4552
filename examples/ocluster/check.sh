#!/usr/bin/env bash
# Runs the commands of docs/from-ocluster.md for a gateway.
set -euo pipefail
dir=$(mktemp -d)
"$WEIR" ocluster serve --connect "$WEIR_CAPABILITY" --key "$dir/ocluster.pem" --listen 127.0.0.1:19000 2>"$dir/log" &
gateway=$!
trap 'kill $gateway 2>/dev/null || true; wait $gateway || true; rm -rf "$dir"' EXIT
for _ in $(seq 100); do
	"$WEIR" cap ocluster "$WEIR_CAPABILITY" --gateway 127.0.0.1:19000 --file "$dir/submission.cap" 2>"$dir/err" && break
	sleep 0.1
done
grep -q '^capnp://sha-256:' "$dir/submission.cap" || { cat "$dir/log" "$dir/err" >&2; exit 1; }
if command -v systemd-analyze >/dev/null; then
	sed "s|^ExecStart=weir|ExecStart=$WEIR|; s|^User=.*|User=root|" weir-ocluster.service >"$dir/weir-ocluster.service"
	systemd-analyze verify "$dir/weir-ocluster.service" || { echo "ocluster: the unit is wrong" >&2; exit 1; }
fi
echo "ocluster: the gateway runs, and has a capability"
