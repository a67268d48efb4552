#!/usr/bin/env bash
# Verifies copies of the units that name a program and a user that exist on this machine.
set -euo pipefail
cd "$(dirname "$0")"
if ! command -v systemd-analyze >/dev/null; then
	echo "systemd: not checked: systemd-analyze is missing" >&2
	[ -z "${WEIR_NO_SKIP:-}" ] || exit 1
	exit 0
fi
weir=$(command -v "${WEIR:-weir}") || { echo "systemd: cannot find ${WEIR:-weir}: set WEIR to its path" >&2; exit 1; }
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
for unit in weir-*.service; do
	sed "s|/usr/local/bin/weir|$weir|; s|^User=.*|User=root|" "$unit" >"$dir/$unit"
done
systemd-analyze verify "$dir"/weir-*.service || { echo "systemd: the units are wrong" >&2; exit 1; }
echo "systemd: the units are valid"
