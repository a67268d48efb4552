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
      unproven: ${{ !steps.proof.outputs.succeeded || '' }}
    steps:
      - uses: actions/checkout@v7
      - uses: ./.github/actions/setup-weir
      - run: exec weir run --cancel-on-disconnect -- make test
        env:
          WEIR_CAPABILITY: ${{ secrets.WEIR_CAPABILITY }}
      - id: proof
        run: echo succeeded=true >>"$GITHUB_OUTPUT"
  deploy:
    needs: test
    runs-on: ubuntu-latest
    outputs:
      unproven: ${{ !steps.proof.outputs.succeeded || '' }}
    steps:
      - uses: actions/checkout@v7
      - uses: ./.github/actions/weir-check # fails unless the tests have run to their end
        with:
          needs: ${{ toJSON(needs) }}
      - uses: ./.github/actions/setup-weir
      # Without --cancel-on-disconnect, a lost runner does not stop the deployment halfway.
      # The build reads the token from the file $WEIR_SECRETS/DEPLOY_TOKEN.
      - run: |
          exec weir run --at-most-once --concurrency "deploy/$GITHUB_REPOSITORY=1" \
            --secret DEPLOY_TOKEN -- make deploy
        env:
          WEIR_CAPABILITY: ${{ secrets.WEIR_CAPABILITY }}
          DEPLOY_TOKEN: ${{ secrets.DEPLOY_TOKEN }}
      - id: proof
        run: echo succeeded=true >>"$GITHUB_OUTPUT"
  # If Gitea's runner is restarted, the job above is green whatever becomes of the deployment. This job then fails.
  confirm:
    needs: deploy
    runs-on: ubuntu-latest
    steps:
      - uses: actions/checkout@v7
      - uses: ./.github/actions/weir-check
        with:
          needs: ${{ toJSON(needs) }}
