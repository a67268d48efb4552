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
    steps:
      - uses: actions/checkout@v7
      - uses: ./.github/actions/setup-weir
      # The build gets DB only through --env. With its own --cache-key, an entry keeps what it has compiled.
      - run: |
          exec weir run --cancel-on-disconnect \
            --env "DB=$DB" --cache-key "$DB" --name "test $DB" -- make test
        env:
          WEIR_CAPABILITY: ${{ secrets.WEIR_CAPABILITY }}
          DB: ${{ matrix.db }}
