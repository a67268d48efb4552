# .github/workflows/matrix.yml: tests each pushed commit with two databases.
name: matrix
on: push
permissions:
  contents: read
jobs:
  test:
    runs-on: ubuntu-latest
    strategy:
      fail-fast: false
      matrix:
        db: [sqlite, postgres]
    env:
      DB: ${{ matrix.db }}
    steps:
      - uses: actions/checkout@v4
      - uses: ./.github/actions/weir
        with:
          capability: ${{ secrets.WEIR_CAPABILITY }}
          flags: --cache '~/.cache'
          env: DB # the build gets only the variables that are named
          steps: |
            - run: make test
