#!/usr/bin/env bash
# Runs nginx.conf and Caddyfile with other ports and a certificate of their own.
set -euo pipefail
PATH=$PATH:/usr/sbin
dir=$(mktemp -d)
pids=()
trap 'kill "${pids[@]}" 2>/dev/null || true; wait; rm -rf "$dir"' EXIT
fail() { cat "$dir"/*.log >&2; echo "web-proxy: $*" >&2; exit 1; }
await() { for _ in $(seq 300); do "$@" && return; sleep 0.1; done; return 1; }
free_port() {
	local port
	while port=$((20000 + RANDOM % 10000)) && grep -qs ":$(printf %04X $port) " /proc/net/tcp /proc/net/tcp6; do :; done
	echo $port
}

weir tls ca create --dir "$dir/tls" > "$dir/tls.log" 2>&1
weir tls cert create --dir "$dir/tls" --name proxy --host ci.example.org > "$dir/cert.log" 2>&1
cert=$dir/tls/proxy/node.pem key=$dir/tls/proxy/node-key.pem
job=$(weir submit --pool "$WEIR_POOL" --detach -- sh -c 'echo compiling; sleep 600' 2>"$dir/submit.log")

start_nginx() {
	{
		echo "daemon off; master_process off; pid $dir/nginx.pid; events {} http { access_log off;"
		for kind in client_body proxy fastcgi uwsgi scgi; do echo "${kind}_temp_path $dir/spool;"; done
		sed "s|listen 443|listen 127.0.0.1:$port|; s|:7080|:$web|; s|/etc/.*/cert.pem|$cert|; s|/etc/.*/key.pem|$key|" nginx.conf
		echo "}"
	} > "$dir/nginx.conf"
	exec nginx -e stderr -c "$dir/nginx.conf"
}

start_caddy() {
	{
		printf '{\nadmin off\nauto_https off\n}\n'
		sed "s|^ci.example.org {|https://ci.example.org:$port {\nbind 127.0.0.1\ntls $cert $key|; s|:7080|:$web|" Caddyfile
	} > "$dir/Caddyfile"
	HOME=$dir XDG_CONFIG_HOME=$dir XDG_DATA_HOME=$dir exec caddy run --config "$dir/Caddyfile" --adapter caddyfile
}

get() {
	curl -fsSN -m 60 --noproxy '*' --resolve "ci.example.org:$port:127.0.0.1" --cacert "$dir/tls/ca.pem" \
		-b "$dir/$proxy.cookies" -c "$dir/$proxy.cookies" "$@" 2>>"$dir/curl.log"
}

for proxy in nginx caddy; do
	if ! command -v $proxy >/dev/null; then
		[ -z "${WEIR_NO_SKIP:-}" ] || fail "$proxy is not installed"
		echo "web-proxy: $proxy is not installed, so it was not checked"
		continue
	fi
	port=$(free_port) web=$(free_port)
	site=https://ci.example.org:$port
	weir web --listen "127.0.0.1:$web" --base-url "$site/weir" --user-header X-Forwarded-User > "$dir/web.log" 2>&1 &
	pids+=($!)
	start_$proxy > "$dir/$proxy.log" 2>&1 &
	pids+=($!)
	await get -o /dev/null "$site/weir/healthz" || fail "$proxy does not answer"

	! get -o /dev/null -H 'X-Forwarded-User: admin' "$site/weir/jobs" || fail "$proxy lets visitors name themselves"
	capability=$WEIR_CAPABILITY
	[ ! -f "$capability" ] || capability=$(cat "$capability")
	printf %s "$capability" | get -L -o "$dir/page" -H "Origin: $site" --data-urlencode capability@- -d "next=/job/$job" "$site/weir/sign-in" &&
		grep -q 'href="/weir/static/' "$dir/page" && grep -qi "job $job" "$dir/page" || fail "signing in through $proxy failed"

	get -o "$dir/$proxy.followed" "$site/weir/job/$job/log?follow=1" &
	await grep -qsx compiling "$dir/$proxy.followed" || fail "$proxy holds back the log of a running build"
	echo "web-proxy: $proxy serves the pages and a running build's log"
done
weir job cancel "$job" > /dev/null 2>&1
