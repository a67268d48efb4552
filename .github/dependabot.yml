version: 2
updates:
  - package-ecosystem: gomod
    directory: /
    schedule:
      interval: weekly
    allow:
      - dependency-type: direct
      - dependency-name: google.golang.org/grpc/cmd/protoc-gen-go-grpc
        dependency-type: all
    groups:
      # Each of HashiCorp's modules gets its own pull request, so that one that does not build holds
      # up no other. They need the review in docs/design/raft-overrides.md.
      libraries:
        patterns: ["*"]
        exclude-patterns: ["github.com/hashicorp/*"]
    open-pull-requests-limit: 10
  - package-ecosystem: gomod
    directories:
      - /.ci/buildkit
      - /.ci/manifests
      - /.ci/tools
      - /internal/testenv/testdata/composecheck
    schedule:
      interval: monthly
    allow:
      - dependency-type: direct
      # Go lists the module of a tool as indirect.
      - {dependency-name: github.com/goreleaser/nfpm/v2, dependency-type: all}
      - {dependency-name: github.com/kisielk/errcheck, dependency-type: all}
      - {dependency-name: github.com/moby/buildkit, dependency-type: all}
      - {dependency-name: golang.org/x/exp, dependency-type: all}
      - {dependency-name: golang.org/x/tools, dependency-type: all}
      - {dependency-name: honnef.co/go/tools, dependency-type: all}
    groups:
      tools:
        patterns: ["*"]
  - package-ecosystem: github-actions
    directory: /
    schedule:
      interval: monthly
