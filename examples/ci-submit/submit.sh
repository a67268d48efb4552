#!/usr/bin/env bash
# A CI step that builds a commit with weir. It prints the build's log, and its exit
# code says how the build ended.
#
#   WEIR_CAPABILITY  a submit capability, from the CI system's secret store
#   WEIR_POOL        the pool to build in
#   WEIR_REPO        the repository's URL for the workers
#   WEIR_COMMIT      the commit
#   CI_STEP_ID       a name for this step of this run; with the same name, a
#                    retried step follows its job instead of starting another
set -u

weir submit \
	--pool "$WEIR_POOL" \
	--repo "$WEIR_REPO" --commit "$WEIR_COMMIT" \
	--cache-hint "$(basename "$WEIR_REPO" .git)" \
	--timeout 30m \
	--retry-for 10m \
	--request-key "${CI_STEP_ID:?}" \
	-- sh -c "${BUILD:-ls && git log --oneline -1}"
code=$?

case $code in
0) ;;
1) echo "The build failed; see its log above." >&2 ;;
3) echo "The cluster does not answer. Run this step again to follow the same job." >&2 ;;
6) echo "The build was lost with its workers. Run this step again with a new CI_STEP_ID." >&2 ;;
*) echo "weir exited with $code; see 'weir submit --help'." >&2 ;;
esac
exit $code
