# .github/workflows/private.yml: builds each pushed commit of a private repository. The worker
# fetches it with the run's own token, which the build does not get.
name: private
on: push
permissions:
  contents: read
env:
  WEIR_VERSION: ${{ vars.WEIR_VERSION }}
  WEIR_URL: ${{ vars.WEIR_URL }}
  WEIR_SHA256: ${{ vars.WEIR_SHA256 }}
  WEIR_POOL: ${{ vars.WEIR_POOL }}
jobs:
  build:
    runs-on: ubuntu-latest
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
          GIT_TOKEN: ${{ github.token }}
        shell: bash
        run: |
          build() { # runs on the worker, and gets only the variables that --env names
            make test
          }
          weir submit --ci auto --cancel-on-disconnect --ci-step "$GITHUB_RUN_ID/$GITHUB_JOB" --pool "$WEIR_POOL" \
            --repo "$GITHUB_SERVER_URL/$GITHUB_REPOSITORY.git" --commit "$GITHUB_SHA" \
            --git-credentials-env GIT_TOKEN --cache-hint "$GITHUB_REPOSITORY" \
            -- bash -euo pipefail -c "$(declare -f build); build" &
          trap 'kill $!; wait $!' INT TERM # passes a cancellation on
          wait $!
