name: CI
on:
  push:
    branches: [main]
  pull_request:
permissions:
  contents: read
jobs:
  run:
    runs-on: ubuntu-latest
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0 # the tests build the last release
          persist-credentials: false
      - run: .ci/in-container .ci/run
      - uses: actions/upload-artifact@v7
        if: always()
        with:
          name: simulation
          path: bin/simulation
          if-no-files-found: ignore
