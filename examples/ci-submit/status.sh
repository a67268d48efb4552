#!/usr/bin/env bash
# Runs submit.sh, and shows the build beside its commit on a code host, with a link to the
# build's page. The cluster must know its pages: weir admin set --web-url URL.
#
#   STATUS_URL    where the host takes a commit's statuses, such as
#                 https://api.github.com/repos/OWNER/REPOSITORY/statuses/COMMIT
#   STATUS_TOKEN  a token for it, from the CI system's secret store
set -uo pipefail
cd "$(dirname "$0")" || exit

status() { # STATE DESCRIPTION PAGE
	curl -fsS -o /dev/null -H @- -H 'Content-Type: application/json' "${STATUS_URL:?}" \
		-d "{\"context\": \"weir\", \"state\": \"$1\", \"description\": \"$2\", \"target_url\": \"$3\"}" \
		<<<"Authorization: Bearer ${STATUS_TOKEN:?}" || echo "the commit's status was not set" >&2
}

page=$(mktemp)
trap 'rm -f "$page"' EXIT
{
	./submit.sh 2>&1 >&3 | while IFS= read -r line; do
		echo "$line" >&2
		case $line in "weir: its page: "*)
			echo "${line#weir: its page: }" >"$page"
			status pending "The build runs" "$(cat "$page")" ;;
		esac
	done
} 3>&1
code=$?
case $code in
0) status success "The build succeeded" "$(cat "$page")" ;;
1) status failure "The build failed" "$(cat "$page")" ;;
*) status error "The build ended with exit code $code" "$(cat "$page")" ;;
esac
exit $code
