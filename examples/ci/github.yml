# .github/workflows/build.yml: builds each pushed commit, pull request and entry of a merge queue with weir.
# It needs action.yml and check.yml. Make "weir" the required check of your branches.
name: build
on:
  push:
    branches-ignore: ['gh-readonly-queue/**'] # merge_group builds these
    tags: ['**']
  pull_request:
  merge_group:
permissions:
  contents: read
jobs:
  build:
    # A pull request from a fork gets no secrets, so it fails here. If you add github-forks.yml, enable this line:
    # if: github.event_name != 'pull_request' || github.event.pull_request.head.repo.full_name == github.repository
    runs-on: ubuntu-latest
    outputs:
      unproven: ${{ !steps.proof.outputs.succeeded || '' }}
    steps:
      - uses: actions/checkout@v7
        with: # Only Gitea needs this. It may otherwise check out an older commit of a pull request.
          ref: ${{ endsWith(github.ref, '/head') && github.event.pull_request.head.sha || '' }}
      - uses: ./.github/actions/setup-weir
      - run: exec weir run --cancel-on-disconnect -- make test
        env:
          WEIR_CAPABILITY: ${{ secrets.WEIR_CAPABILITY }}
      - id: proof
        run: echo succeeded=true >>"$GITHUB_OUTPUT"

  # A skipped job counts as passed, so the required check is not a job, but a status that this job sets.
  status:
    needs: [build] # all jobs that must succeed
    if: ${{ !cancelled() && (github.event_name == 'merge_group' || github.event.pull_request.head.repo.full_name == github.repository) }}
    runs-on: ubuntu-latest
    permissions: {contents: read, statuses: write}
    steps:
      - uses: actions/checkout@v7
        with: # as in the jobs that build
          ref: ${{ endsWith(github.ref, '/head') && github.event.pull_request.head.sha || '' }}
      - uses: ./.github/actions/weir-check
        with:
          needs: ${{ toJSON(needs) }}
          status: weir
