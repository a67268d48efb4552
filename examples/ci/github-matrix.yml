# .github/workflows/matrix.yml: tests each pushed commit with two databases.
name: matrix
on: push
permissions: {}
env:
  WEIR_VERSION: ${{ vars.WEIR_VERSION }}
  WEIR_URL: ${{ vars.WEIR_URL }}
  WEIR_SHA256: ${{ vars.WEIR_SHA256 }}
  WEIR_POOL: ${{ vars.WEIR_POOL }}
jobs:
  test:
    runs-on: ubuntu-latest
    strategy:
      fail-fast: false
      matrix:
        db: [sqlite, postgres]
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
          DB: ${{ matrix.db }}
        shell: bash
        run: |
          build() { # runs on the worker, and gets only the variables that --env names
            make test
          }
          # --name gives each entry a build of its own. Without --env, both would test the same.
          weir submit --ci auto --cancel-on-disconnect --ci-step "$GITHUB_RUN_ID/$GITHUB_JOB" --pool "$WEIR_POOL" \
            --name "test $DB" --env "DB=$DB" \
            --repo "$GITHUB_SERVER_URL/$GITHUB_REPOSITORY.git" --commit "$GITHUB_SHA" \
            --cache-hint "$GITHUB_REPOSITORY" --cache='~/.cache' --cache-key "$GITHUB_JOB" \
            -- bash -euo pipefail -c "$(declare -f build); build" &
          trap 'kill $!; wait $!' INT TERM # passes a cancellation on
          wait $!
