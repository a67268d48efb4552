# .github/workflows/build-fork.yml: builds a pull request from a fork with weir, when a maintainer
# gives it the label "build". This workflow has secrets: never check out or run the fork's code in it.
# It goes with github.yml, where you must enable the line that skips forks.
name: build-fork
on:
  pull_request_target:
    types: [opened, synchronize, labeled]
permissions:
  contents: read
jobs:
  build:
    # GitHub names the new label. Gitea lists the changes, and lets anybody open a pull request with labels.
    if: >-
      github.event.pull_request.head.repo.full_name != github.repository &&
      (github.event.label.name == 'build' ||
      (contains(github.event.changes.added_labels.*.name, 'build') &&
      !contains(github.event.changes.removed_labels.*.name, 'build') &&
      github.event.sender.id != github.event.pull_request.user.id))
    runs-on: ubuntu-latest
    outputs:
      unproven: ${{ !steps.proof.outputs.succeeded || '' }}
    steps:
      - uses: actions/checkout@v7 # your own branch, for the action
      - uses: ./.github/actions/setup-weir
      # Not weir run: the worker fetches and merges the fork's commit, and nothing reads its .weir.yaml.
      - run: |
          exec weir submit --ci auto --cancel-on-disconnect --pool "${FORK_POOL:?set the variable WEIR_FORK_POOL}" \
            --repo "$GITHUB_SERVER_URL/$GITHUB_REPOSITORY.git" --commit "$BASE" --commit "$HEAD" -- make test
        env:
          WEIR_CAPABILITY: ${{ secrets.WEIR_CAPABILITY }}
          FORK_POOL: ${{ vars.WEIR_FORK_POOL }}
          BASE: ${{ github.event.pull_request.base.sha }}
          HEAD: ${{ github.event.pull_request.head.sha }}
      - id: proof
        run: echo succeeded=true >>"$GITHUB_OUTPUT"

  # Sets the required check "weir" after a build, and to "pending" after a push. Other labels leave it alone.
  status:
    needs: [build] # all jobs that must succeed
    if: >-
      !cancelled() && github.event.pull_request.head.repo.full_name != github.repository &&
      (needs.build.result != 'skipped' || !startsWith(github.event.action, 'label'))
    runs-on: ubuntu-latest
    permissions: {contents: read, statuses: write}
    steps:
      - uses: actions/checkout@v7 # your own branch, for the action
      - uses: ./.github/actions/weir-check
        with:
          needs: ${{ toJSON(needs) }}
          status: weir
          pending: 'Not built: a maintainer must add the label build'
          token: ${{ secrets.WEIR_STATUS_TOKEN || github.token }} # on Gitea, a fork's run has a read-only token
