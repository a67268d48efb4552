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
          env: DB # without this line, both entries would test the same
          steps: |
            - run: make test
