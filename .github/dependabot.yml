version: 2
updates:
  - package-ecosystem: gomod
    directory: /
    schedule:
      interval: weekly
    groups:
      raft: # needs the review in docs/design/raft-overrides.md
        patterns: ["github.com/hashicorp/*"]
      others:
        patterns: ["*"]
        exclude-patterns: ["github.com/hashicorp/*"]
  - package-ecosystem: github-actions
    directory: /
    schedule:
      interval: monthly
