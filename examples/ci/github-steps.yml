# .github/workflows/steps.yml: three steps that share one directory on a worker. It needs action.yml.
name: steps
on: [push, pull_request]
permissions:
  contents: read
jobs:
  build:
    runs-on: ubuntu-latest
    steps:
      - uses: actions/checkout@v7
      - uses: ./.github/actions/setup-weir
      - run: exec weir exec -- make deps
        env:
          WEIR_CAPABILITY: ${{ secrets.WEIR_CAPABILITY }}
      - run: exec weir exec -- make all
        env:
          WEIR_CAPABILITY: ${{ secrets.WEIR_CAPABILITY }}
      - run: exec weir exec -- make test
        env:
          WEIR_CAPABILITY: ${{ secrets.WEIR_CAPABILITY }}
