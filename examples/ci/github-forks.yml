# .github/workflows/build-fork.yml: builds a pull request from a fork with weir, when a maintainer
# gives it the label "build". This workflow has secrets: never check out or run the fork's code in it.
name: build-fork
on:
  pull_request_target:
    types: [labeled]
permissions: {}
jobs:
  build-fork:
    # Other labels skip the job, which GitHub counts as passed, so only a job that runs has the name "build".
    if: github.event.label.name == 'build'
    name: ${{ (github.event.label.name == 'build') && 'build' || 'not built' }}
    runs-on: ubuntu-latest
    env:
      WEIR_VERSION: ${{ vars.WEIR_VERSION }}
      WEIR_URL: ${{ vars.WEIR_URL }}
      WEIR_SHA256: ${{ vars.WEIR_SHA256 }}
    steps:
      - name: Install weir
        run: |
          curl -fsSL -o "$RUNNER_TEMP/weir.tar.gz" "$WEIR_URL/weir_${WEIR_VERSION}_linux_amd64.tar.gz"
          echo "$WEIR_SHA256  $RUNNER_TEMP/weir.tar.gz" | sha256sum -c
          tar -xzf "$RUNNER_TEMP/weir.tar.gz" -C "$RUNNER_TEMP" --strip-components 1
          echo "$RUNNER_TEMP" >>"$GITHUB_PATH"
      - name: Build on weir
        env:
          WEIR_CAPABILITY: ${{ secrets.WEIR_CAPABILITY }}
          WEIR_POOL: ${{ vars.WEIR_FORK_POOL }}
          # For this event, GITHUB_SHA does not contain the pull request, so the worker merges it.
          BASE_SHA: ${{ github.event.pull_request.base.sha }}
          HEAD_SHA: ${{ github.event.pull_request.head.sha }}
        shell: bash
        run: |
          build() { # runs on the worker, and gets only the variables that --env names
            make test
          }
          weir submit --ci auto --cancel-on-disconnect --ci-step "$GITHUB_RUN_ID/$GITHUB_JOB" --pool "$WEIR_POOL" \
            --repo "$GITHUB_SERVER_URL/$GITHUB_REPOSITORY.git" --commit "$BASE_SHA" --commit "$HEAD_SHA" \
            --cache-hint "$GITHUB_REPOSITORY" \
            -- bash -euo pipefail -c "$(declare -f build); build" &
          trap 'kill $!; wait $!' INT TERM # passes a cancellation on
          wait $!
