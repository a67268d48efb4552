# .github/workflows/build.yml: builds each pushed commit with weir, and each pull request
# as GitHub has merged it.
name: build
on: [push, pull_request]
permissions: {}
jobs:
  build:
    # Pull requests from forks get no secrets: see github-forks.yml. GitHub counts a skipped job as
    # passed, so only a job that runs has the name "build".
    if: github.event_name != 'pull_request' || github.event.pull_request.head.repo.full_name == github.repository
    name: ${{ (github.event_name != 'pull_request' || github.event.pull_request.head.repo.full_name == github.repository) && 'build' || 'not built' }}
    runs-on: ubuntu-latest
    env:
      WEIR_VERSION: ${{ vars.WEIR_VERSION }}
      WEIR_URL: ${{ vars.WEIR_URL }}
      WEIR_SHA256: ${{ vars.WEIR_SHA256 }}
    steps:
      - name: Install weir
        run: |
          test ! -d artifacts || find artifacts -type d -exec chmod u+w {} +
          rm -rf artifacts # an earlier run's, on a runner that keeps its workspace
          curl -fsSL -o "$RUNNER_TEMP/weir.tar.gz" "$WEIR_URL/weir_${WEIR_VERSION}_linux_amd64.tar.gz"
          echo "$WEIR_SHA256  $RUNNER_TEMP/weir.tar.gz" | sha256sum -c
          tar -xzf "$RUNNER_TEMP/weir.tar.gz" -C "$RUNNER_TEMP" --strip-components 1
          echo "$RUNNER_TEMP" >>"$GITHUB_PATH"
      - name: Build on weir
        env:
          WEIR_CAPABILITY: ${{ secrets.WEIR_CAPABILITY }}
          WEIR_POOL: ${{ vars.WEIR_POOL }}
        shell: bash
        run: |
          build() { # runs on the worker, and gets only the variables that --env names
            make test
          }
          weir submit --ci auto --cancel-on-disconnect --ci-step "$GITHUB_RUN_ID/$GITHUB_JOB" --pool "$WEIR_POOL" \
            --repo "$GITHUB_SERVER_URL/$GITHUB_REPOSITORY.git" --commit "$GITHUB_SHA" \
            --cache-hint "$GITHUB_REPOSITORY" --cache='~/.cache' --cache-key "$GITHUB_JOB" \
            --artifact reports --download artifacts \
            -- bash -euo pipefail -c "$(declare -f build); build" &
          trap 'kill $!; wait $!' INT TERM # passes a cancellation on
          wait $!
      - uses: actions/upload-artifact@v4
        if: ${{ !cancelled() }}
        with:
          name: reports
          path: artifacts/reports
