# .github/workflows/build.yml: builds each pushed commit with weir, without a stored secret. It needs action.yml,
# and the rules from docs/logins.md. Logins from GitHub are a preview.
name: build
on: [push, pull_request]
permissions:
  contents: read
  id-token: write
env:
  # The output of `weir cap public`. Keep it in this file: everybody who may push can override a variable or a secret.
  WEIR_CAPABILITY: weir://login@n1.example.org:7000/?end=&ca=sha256:PIN&aud=weir%3AID&end=
jobs:
  build:
    runs-on: ubuntu-latest
    steps:
      - uses: actions/checkout@v7
      - uses: ./.github/actions/setup-weir
      - run: exec weir run --cancel-on-disconnect -- make test
