# .github/workflows/artifacts.yml: one job compiles, and the next tests what it has made. The files
# stay in the cluster: only the id of the first build passes through GitHub.
name: artifacts
on: push
permissions: {}
env:
  WEIR_VERSION: ${{ vars.WEIR_VERSION }}
  WEIR_URL: ${{ vars.WEIR_URL }}
  WEIR_SHA256: ${{ vars.WEIR_SHA256 }}
  WEIR_POOL: ${{ vars.WEIR_POOL }}
jobs:
  compile:
    runs-on: ubuntu-latest
    outputs:
      job: ${{ steps.weir.outputs.job }}
    steps:
      - name: Install weir
        run: |
          curl -fsSL -o "$RUNNER_TEMP/weir.tar.gz" "$WEIR_URL/weir_${WEIR_VERSION}_linux_amd64.tar.gz"
          echo "$WEIR_SHA256  $RUNNER_TEMP/weir.tar.gz" | sha256sum -c
          tar -xzf "$RUNNER_TEMP/weir.tar.gz" -C "$RUNNER_TEMP" --strip-components 1
          echo "$RUNNER_TEMP" >>"$GITHUB_PATH"
      - name: Compile on weir
        id: weir
        env:
          WEIR_CAPABILITY: ${{ secrets.WEIR_CAPABILITY }}
        shell: bash
        run: |
          build() { # runs on the worker, and gets only the variables that --env names
            make
          }
          weir submit --ci auto --cancel-on-disconnect --ci-step "$GITHUB_RUN_ID/$GITHUB_JOB" --pool "$WEIR_POOL" \
            --repo "$GITHUB_SERVER_URL/$GITHUB_REPOSITORY.git" --commit "$GITHUB_SHA" \
            --artifact bin --require-artifacts \
            -- bash -euo pipefail -c "$(declare -f build); build" &
          trap 'kill $!; wait $!' INT TERM # passes a cancellation on
          wait $!
  test:
    needs: compile
    runs-on: ubuntu-latest
    steps:
      - name: Install weir
        run: |
          curl -fsSL -o "$RUNNER_TEMP/weir.tar.gz" "$WEIR_URL/weir_${WEIR_VERSION}_linux_amd64.tar.gz"
          echo "$WEIR_SHA256  $RUNNER_TEMP/weir.tar.gz" | sha256sum -c
          tar -xzf "$RUNNER_TEMP/weir.tar.gz" -C "$RUNNER_TEMP" --strip-components 1
          echo "$RUNNER_TEMP" >>"$GITHUB_PATH"
      - name: Test on weir
        env:
          WEIR_CAPABILITY: ${{ secrets.WEIR_CAPABILITY }}
          COMPILED: ${{ needs.compile.outputs.job }}
        shell: bash
        run: |
          build() { # runs on the worker, and gets only the variables that --env names
            bin/app --self-test
          }
          weir submit --ci auto --cancel-on-disconnect --ci-step "$GITHUB_RUN_ID/$GITHUB_JOB" --pool "$WEIR_POOL" \
            --repo "$GITHUB_SERVER_URL/$GITHUB_REPOSITORY.git" --commit "$GITHUB_SHA" \
            --input "$COMPILED" \
            -- bash -euo pipefail -c "$(declare -f build); build" &
          trap 'kill $!; wait $!' INT TERM # passes a cancellation on
          wait $!
