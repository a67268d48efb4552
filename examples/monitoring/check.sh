#!/usr/bin/env bash
# Checks the rules and dashboards. promtool comes from PATH, or from the user's cache
# directory, where make test-deps puts it.
set -euo pipefail
cd "$(dirname "$0")"

# Compare the metrics in rules and dashboards with the documented ones.
used=$(cat alerts.yml dashboards/*.json | grep -oE '\bweir_[a-z0-9_]+' | sed -E 's/_(bucket|sum|count)$//' | sort -u)
known=$(grep -hoE '^\| `weir_[a-z0-9_]+`' ../../docs/reference/node-metrics.md ../../docs/reference/worker-metrics.md | tr -d '|` ' | sort -u)
unknown=$(comm -23 <(echo "$used") <(echo "$known"))
[ -z "$unknown" ] || { echo "monitoring: metrics that weir does not have:" $unknown >&2; exit 1; }
for d in dashboards/*.json; do
	python3 -c 'import json,sys; d=json.load(open(sys.argv[1])); assert d["panels"] and d["uid"]' "$d" 2>/dev/null ||
		! command -v python3 >/dev/null || { echo "monitoring: $d is no dashboard" >&2; exit 1; }
done

# The manual has a row for each alert, with its severity.
diff <(awk '$2 == "alert:" {name = $3} sub(/.*severity: /, "") {sub(/[,}].*/, ""); print name, $0}' alerts.yml | sort) \
	<(awk '/^\| Weir/ {print $2, $4}' ../../docs/operate/alerts.md | sort) >&2 ||
	{ echo "monitoring: alerts.yml (<) and ../../docs/operate/alerts.md (>) have different alerts" >&2; exit 1; }

promtool=$(command -v promtool || echo "${XDG_CACHE_HOME:-$HOME/.cache}/weir/promtool/usr/bin/promtool")
if [ ! -x "$promtool" ]; then
	[ -z "${WEIR_NO_SKIP:-}" ] || { echo "monitoring: there is no promtool (make test-deps gets it)" >&2; exit 1; }
	echo "monitoring: skipped what needs promtool (make test-deps gets it)"
	exit 0
fi
run() { out=$("$promtool" "$@" 2>&1) || { echo "$out" >&2; exit 1; }; }
run check config --syntax-only prometheus.yml
run check rules alerts.yml
run test rules alerts_test.yml
if command -v python3 >/dev/null; then # the panels' queries, as rules
	queries=$(mktemp --suffix=.yml)
	trap 'rm -rf "$queries"' EXIT
	python3 - dashboards/*.json >"$queries" <<-'END'
		import json, re, sys
		def queries(panels):
		    for p in panels:
		        yield from (t["expr"] for t in p.get("targets", []) if "expr" in t)
		        yield from queries(p.get("panels", []))
		found = [re.sub(r"\$\w+", "5m", q) for d in sys.argv[1:] for q in queries(json.load(open(d))["panels"])]
		assert found
		print(json.dumps({"groups": [{"name": "panels", "rules": [{"record": f"panel:{i}", "expr": q} for i, q in enumerate(found)]}]}))
	END
	run check rules "$queries"
fi
echo "monitoring: $(echo "$used" | wc -l) metrics in rules and dashboards, all known; the rules' tests pass"
