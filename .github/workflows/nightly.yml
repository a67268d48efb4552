name: Nightly
on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:
permissions:
  contents: read
jobs:
  part:
    runs-on: ubuntu-latest
    strategy:
      fail-fast: false
      matrix:
        part: [race, fuzz, simulate, chaos, soak, test-release, test-386-small, test-arm]
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0 # the tests build the last release
          persist-credentials: false
      - run: .ci/in-container .ci/nightly ${{ matrix.part }}
      - uses: actions/upload-artifact@v7
        if: failure() && matrix.part == 'simulate'
        with:
          name: simulation
          path: bin/simulation
      - uses: actions/upload-artifact@v7
        if: failure() && matrix.part == 'fuzz'
        with:
          name: fuzz
          path: "**/testdata/fuzz"
  govulncheck:
    runs-on: ubuntu-latest
    steps:
      - uses: actions/checkout@v7
      - uses: actions/setup-go@v7
        with:
          go-version: stable
      - name: Check the toolchain that go.mod names
        run: GOTOOLCHAIN=$(sed -n 's/^toolchain //p' go.mod) go run golang.org/x/vuln/cmd/govulncheck@v1.10.0 ./...
