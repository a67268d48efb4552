# .github/workflows/private.yml: builds each pushed commit of a private repository. The worker
# fetches it with the run's own token, which the build does not get.
name: private
on: push
permissions:
  contents: read
jobs:
  build:
    runs-on: ubuntu-latest
    steps:
      - uses: actions/checkout@v4
      - uses: ./.github/actions/weir
        with:
          capability: ${{ secrets.WEIR_CAPABILITY }}
          steps: |
            - run: make test
