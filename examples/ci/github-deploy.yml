# .github/workflows/deploy.yml: tests each commit that is pushed to main, and deploys it if the tests
# pass. To go back to an older commit, run its workflow again.
# On Gitea, cancelling the run does not stop a deployment: use weir job cancel.
name: deploy
on:
  push:
    branches: [main]
concurrency: deploy # so that slow tests do not deploy an older commit after a newer one
permissions:
  contents: read
jobs:
  test:
    runs-on: ubuntu-latest
    outputs:
      unproven: ${{ !steps.weir.outputs.succeeded || '' }}
    steps:
      - uses: actions/checkout@v4
      - uses: ./.github/actions/weir
        id: weir
        with:
          capability: ${{ secrets.WEIR_CAPABILITY }}
          flags: --cache '~/.cache'
          steps: |
            - run: make test
  deploy:
    needs: test
    runs-on: ubuntu-latest
    outputs:
      unproven: ${{ !steps.weir.outputs.succeeded || '' }}
    steps:
      - uses: actions/checkout@v4
      - uses: ./.github/actions/weir-check # fails unless the tests have run to their end
        id: check
        with:
          needs: ${{ toJSON(needs) }}
      - uses: ./.github/actions/weir
        id: weir
        env:
          DEPLOY_TOKEN: ${{ secrets.DEPLOY_TOKEN }}
        with:
          capability: ${{ secrets.WEIR_CAPABILITY }}
          runner-only: check # the build needs nothing from that step
          deploy: true
          secrets: DEPLOY_TOKEN
          flags: --at-most-once --concurrency "deploy/$GITHUB_REPOSITORY=1"
          steps: |
            - run: make deploy TOKEN_FILE="$WEIR_SECRETS/DEPLOY_TOKEN"
  # If Gitea's runner is restarted, the job above is green whatever becomes of the deployment. This job then fails.
  confirm:
    needs: deploy
    runs-on: ubuntu-latest
    steps:
      - uses: actions/checkout@v4
      - uses: ./.github/actions/weir-check
        with:
          needs: ${{ toJSON(needs) }}
