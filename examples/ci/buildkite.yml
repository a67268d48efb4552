# .buildkite/pipeline.yml: builds each commit with weir. Buildkite passes $$ to the shell as $.
steps:
  - label: Build on weir
    artifact_paths: reports/**/*
    command: |
      set -eu
      tools=$$BUILDKITE_BUILD_CHECKOUT_PATH.weir # outside the checkout, which weir uploads
      curl -fsSL --create-dirs -o "$$tools/weir.tar.gz" "$$WEIR_URL/weir_$${WEIR_VERSION}_linux_amd64.tar.gz"
      echo "$$WEIR_SHA256  $$tools/weir.tar.gz" | sha256sum -c
      tar -xzf "$$tools/weir.tar.gz" -C "$$tools" --strip-components 1
      WEIR_CAPABILITY=$$(buildkite-agent secret get WEIR_CAPABILITY)
      export WEIR_CAPABILITY
      # In a matrix, pass the entry with --env, --name and --cache-key, so that each entry has its own caches.
      exec "$$tools/weir" run --cancel-on-disconnect -- make test
