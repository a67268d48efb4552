# .github/workflows/deploy.yml: deploys each commit that is pushed to main. To go back to an older
# commit, run its workflow again.
name: deploy
on:
  push:
    branches: [main]
permissions: {}
env:
  WEIR_VERSION: ${{ vars.WEIR_VERSION }}
  WEIR_URL: ${{ vars.WEIR_URL }}
  WEIR_SHA256: ${{ vars.WEIR_SHA256 }}
  WEIR_POOL: ${{ vars.WEIR_POOL }}
jobs:
  deploy:
    runs-on: ubuntu-latest
    steps:
      - name: Install weir
        run: |
          curl -fsSL -o "$RUNNER_TEMP/weir.tar.gz" "$WEIR_URL/weir_${WEIR_VERSION}_linux_amd64.tar.gz"
          echo "$WEIR_SHA256  $RUNNER_TEMP/weir.tar.gz" | sha256sum -c
          tar -xzf "$RUNNER_TEMP/weir.tar.gz" -C "$RUNNER_TEMP" --strip-components 1
          echo "$RUNNER_TEMP" >>"$GITHUB_PATH"
      - name: Deploy on weir
        env:
          WEIR_CAPABILITY: ${{ secrets.WEIR_CAPABILITY }}
          DEPLOY_TOKEN: ${{ secrets.DEPLOY_TOKEN }}
        shell: bash
        run: |
          build() { # runs on the worker, and gets only the variables that --env names
            make deploy TOKEN_FILE="$WEIR_SECRETS/token"
          }
          # No --ci-step, which would repeat an old success instead of deploying. No
          # --cancel-on-disconnect, so that a lost runner does not stop a deployment halfway.
          weir submit --ci auto --pool "$WEIR_POOL" --concurrency "deploy/$GITHUB_REPOSITORY=1" \
            --repo "$GITHUB_SERVER_URL/$GITHUB_REPOSITORY.git" --commit "$GITHUB_SHA" \
            --secret token:<(printf %s "${DEPLOY_TOKEN:?}") \
            -- bash -euo pipefail -c "$(declare -f build); build" &
          trap 'kill $!; wait $!' INT TERM # passes a cancellation on
          wait $!
