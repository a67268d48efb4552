# .buildkite/pipeline.yml: builds each commit with weir. Buildkite passes $$ to the shell as $.
steps:
  - label: Build on weir
    retry:
      automatic:
        - exit_status: -1 # the agent was lost; the next one follows the same build
          limit: 2
    command: |
      set -eu
      dir=$$(mktemp -d)
      trap 'rm -rf "$$dir"' EXIT
      curl -fsSL -o "$$dir/weir.tar.gz" "$$WEIR_URL/weir_$${WEIR_VERSION}_linux_amd64.tar.gz"
      echo "$$WEIR_SHA256  $$dir/weir.tar.gz" | sha256sum -c
      tar -xzf "$$dir/weir.tar.gz" -C "$$dir" --strip-components 1
      WEIR_CAPABILITY=$$(buildkite-agent secret get WEIR_CAPABILITY)
      export WEIR_CAPABILITY
      # A manual retry starts a new build.
      key=$$BUILDKITE_STEP_ID
      if [ "$${BUILDKITE_RETRY_TYPE:-}" = manual ]; then key=$$BUILDKITE_JOB_ID; fi
      "$$dir/weir" submit --ci auto --request-key "$$key" --pool "$$WEIR_POOL" \
        --repo "$$BUILDKITE_REPO" --commit "$$BUILDKITE_COMMIT" --cache-hint "$$BUILDKITE_PIPELINE_SLUG" -- make test
