#!/usr/bin/env bash
# Runs the commands in README.md that work without a cluster.
set -euo pipefail
cd "$(dirname "$0")"
WEIR=${WEIR:-weir}
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cp ./*.yaml "$dir"
"$WEIR" tls ca create --dir "$dir/tls" >/dev/null
for i in 0 1 2; do "$WEIR" tls cert create --dir "$dir/tls" --name weir-$i --host weir-$i.nodes.weir.svc >/dev/null; done

../../.ci/compile-quickly all go -C ../../.ci/manifests build -o "$dir/manifests" .
"$dir/manifests" "$dir" weir >"$dir/node"
"$dir/manifests" "$dir" worker >"$dir/worker"
for i in 0 1 2; do
	mapfile -t args < <(sed "s,\$(POD),weir-$i,; s,=/etc/weir/tls/,=$dir/tls/,; s,=/var/lib/weir/,=$dir/," "$dir/node")
	"$WEIR" "${args[@]}" --check 2>/dev/null || { "$WEIR" "${args[@]}" --check; exit 1; }
done
"$dir/manifests" autoscaled autoscaled-worker >"$dir/autoscaled"
for worker in worker autoscaled; do
	mapfile -t args <"$dir/$worker"
	"$WEIR" "${args[@]}" --help >/dev/null
done
echo "kubernetes: the manifests fit the API's types, and their arguments are right"
