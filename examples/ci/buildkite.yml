# .buildkite/pipeline.yml: builds each commit with weir. Buildkite passes $$ to the shell as $.
steps:
  - label: Build on weir
    artifact_paths: artifacts/reports/**/*
    retry:
      automatic:
        - exit_status: -1 # the agent was lost; the next one follows the same build
          limit: 2
    command: |
      set -eu
      test ! -d artifacts || find artifacts -type d -exec chmod u+w {} +
      rm -rf artifacts # an earlier build's
      curl -fsSL -o weir.tar.gz "$$WEIR_URL/weir_$${WEIR_VERSION}_linux_amd64.tar.gz"
      echo "$$WEIR_SHA256  weir.tar.gz" | sha256sum -c
      tar -xzf weir.tar.gz
      WEIR_CAPABILITY=$$(buildkite-agent secret get WEIR_CAPABILITY)
      export WEIR_CAPABILITY
      # Builds that are scheduled or started by hand may have HEAD or a short hash as their commit.
      commit=$$BUILDKITE_COMMIT
      echo "$$commit" | grep -Eqx '[0-9a-f]{40,64}' || commit=$$(git rev-parse HEAD)
      priority=10
      [ "$$BUILDKITE_SOURCE" != schedule ] || priority=0
      # The lines before END run on the worker, and get only the variables that --env names.
      build=$$(cat <<'END'
      make test
      END
      )
      # Add --env and --image to this line: its flags go into the cache key, so each entry of a matrix has its own cache.
      # In a matrix, also add a --name for each entry, or weir may blame a worker for an entry that always fails.
      set -- --cache '~/.cache'
      key=$$(printf '%s\n' "$${BUILDKITE_LABEL:-}" "$$build" "$$@" | sha256sum | cut -c 1-16)
      "./weir_$${WEIR_VERSION}_linux_amd64/weir" submit --ci auto --ci-step "$$BUILDKITE_STEP_ID" --pool "$$WEIR_POOL" \
        --repo "$$BUILDKITE_REPO" --commit "$$commit" --priority "$$priority" --cache-hint "$$BUILDKITE_PIPELINE_SLUG" \
        "$$@" --cache-key "$$key" --artifact reports --download artifacts \
        -- bash -euo pipefail -c "$$build" &
      trap 'kill $$!; wait $$!' INT TERM # passes a cancellation on
      wait $$!
