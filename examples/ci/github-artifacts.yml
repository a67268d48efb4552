# .github/workflows/artifacts.yml: one job compiles, and the next tests what it has made. The files
# stay in the cluster: only the id of the first build passes through GitHub.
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
      - uses: actions/checkout@v4
      - uses: ./.github/actions/weir
        id: weir
        with:
          capability: ${{ secrets.WEIR_CAPABILITY }}
          flags: --artifact bin --require-artifacts
          steps: |
            - run: make
  test:
    needs: compile
    runs-on: ubuntu-latest
    steps:
      - uses: actions/checkout@v4
      - uses: ./.github/actions/weir
        with:
          capability: ${{ secrets.WEIR_CAPABILITY }}
          flags: --input '${{ needs.compile.outputs.job }}'
          steps: |
            - run: bin/app --self-test
