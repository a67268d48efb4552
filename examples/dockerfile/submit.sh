#!/usr/bin/env bash
# A CI step that builds an image of weir. WEIR_CAPABILITY must be a submit capability, and
# the pool needs a worker with --docker and --allow-push "$IMAGE".
set -euo pipefail
exec "${WEIR:-weir}" submit --pool "${POOL:-images}" \
	--repo "$REPO" --commit "$COMMIT" --cache-hint weir-image --ci-step "$CI_STEP_ID" \
	--dockerfile examples/dockerfile/Dockerfile \
	--push "$IMAGE:$COMMIT"
