# .github/workflows/build.yml: builds each pushed commit and each pull request with weir.
# It needs action.yml and check.yml. Make "weir" the required check of your branches.
name: build
on: [push, pull_request]
permissions:
  contents: read
jobs:
  build:
    # A pull request from a fork gets no secrets, so it fails here. If you add github-forks.yml, enable this line:
    # if: github.event_name != 'pull_request' || github.event.pull_request.head.repo.full_name == github.repository
    runs-on: ubuntu-latest
    outputs:
      unproven: ${{ !steps.weir.outputs.succeeded || '' }}
    steps:
      - uses: actions/checkout@v4
      - uses: ./.github/actions/weir
        id: weir
        with:
          capability: ${{ secrets.WEIR_CAPABILITY }}
          flags: --cache '~/.cache' --artifact reports --download "$RUNNER_TEMP/artifacts"
          steps: |
            - run: make test
      - uses: actions/upload-artifact@v4
        if: ${{ !cancelled() }}
        with:
          name: reports
          path: ${{ runner.temp }}/artifacts/reports

  # A skipped job counts as passed, so the required check is not a job, but a status that this job sets.
  status:
    needs: [build] # all jobs that must succeed
    if: ${{ !cancelled() && github.event.pull_request.head.repo.full_name == github.repository }}
    runs-on: ubuntu-latest
    permissions: {contents: read, statuses: write}
    steps:
      - uses: actions/checkout@v4
      - uses: ./.github/actions/weir-check
        with:
          needs: ${{ toJSON(needs) }}
          status: weir
