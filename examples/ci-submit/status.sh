#!/usr/bin/env bash
# Runs submit.sh, and shows the build beside its commit on GitHub, GitLab or Forgejo. The status
# links to the build's page if the cluster knows its pages: weir admin set --web-url URL.
# It needs bash 4.4 or later.
#
#   STATUS_URL    where the host takes a commit's statuses, such as
#                 https://api.github.com/repos/OWNER/REPOSITORY/statuses/COMMIT or
#                 https://gitlab.com/api/v4/projects/ID/statuses/COMMIT
#   STATUS_TOKEN  a token for it, from the CI system's secret store
set -u
: "${STATUS_URL:?}" "${STATUS_TOKEN:?}"

running=pending failed=failure cancelled=error broken=error
case $STATUS_URL in
*/repos/*/statuses/*) ;; # GitHub or Forgejo, whatever the repository is called
*/api/v4/* | *gitlab*) running=running failed=failed cancelled=canceled broken=failed ;;
esac

page='' shown=''
set_status() { # STATE DESCRIPTION
	shown=yes
	curl -fsS --max-time 20 --retry 2 -o /dev/null -H @- -H 'Content-Type: application/json' "$STATUS_URL" \
		-d "{\"context\": \"weir\", \"state\": \"$1\", \"description\": \"$2\"${page:+, \"target_url\": \"$page\"}}" \
		<<<"Authorization: Bearer $STATUS_TOKEN" || echo "the commit's status was not set" >&2
}

# A signal cancels the build. This script goes on until the build has ended, to set the last status.
submit='' signalled=''
trap 'signalled=yes; [ -z "$submit" ] || kill -TERM "$submit" 2>/dev/null' INT TERM HUP
exec 3>&1
exec 4< <(exec "$(dirname "$0")/submit.sh" 2>&1 >&3)
submit=$!
[ -z "$signalled" ] || kill -TERM "$submit"

while IFS= read -r line <&4 || (($? > 128)); do # above 128, a signal has interrupted read
	echo "$line" >&2
	case $line in
	"weir: its page: "*) page=${line#weir: its page: } ;&
	"weir: job "*" is "*) [ -n "$shown" ] || set_status $running "The build is running" ;;
	esac
done
trap '' INT TERM HUP
wait "$submit"
code=$?
case $code in
0) set_status success "The build succeeded" ;;
1) set_status $failed "The build failed" ;;
5 | 130 | 143) set_status $cancelled "The build was cancelled" ;;
*) set_status $broken "weir ended with exit code $code" ;;
esac
exit $code
