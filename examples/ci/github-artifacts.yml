# .github/workflows/artifacts.yml: one job compiles, and the next tests what it has made. The second
# build gets the files from the cluster: only the id of the first build passes through GitHub.
name: artifacts
on: push
permissions:
  contents: read
jobs:
  compile:
    runs-on: ubuntu-latest
    outputs:
      job: ${{ steps.weir.outputs.job }}
    steps:
      - uses: actions/checkout@v7
      - uses: ./.github/actions/setup-weir
      - id: weir
        run: exec weir run --cancel-on-disconnect --artifact bin --require-artifacts -- make
        env:
          WEIR_CAPABILITY: ${{ secrets.WEIR_CAPABILITY }}
  test:
    needs: compile
    runs-on: ubuntu-latest
    steps:
      - uses: actions/checkout@v7
      - uses: ./.github/actions/setup-weir
      - run: exec weir run --cancel-on-disconnect --input "$COMPILED" -- bin/app --self-test
        env:
          WEIR_CAPABILITY: ${{ secrets.WEIR_CAPABILITY }}
          COMPILED: ${{ needs.compile.outputs.job }}
