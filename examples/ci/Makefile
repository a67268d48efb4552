# make check: lint the workflows, and run each step like its CI system, against a cluster on this machine.
GO ?= go
.PHONY: check lint gitea
check: lint
	@tmp=$$(mktemp -d) && trap 'rm -rf '$$tmp EXIT && $(GO) build -o $$tmp/ci . && WEIR=$(WEIR) ../with-cluster $$tmp/ci

lint:
	@command -v shellcheck >/dev/null || { echo "ci: without shellcheck, actionlint does not check the scripts"; test -z "$$WEIR_NO_SKIP"; }
	@actionlint=$$(../../.ci/tool actionlint) && "$$actionlint" github*.yml

# make gitea: run the workflows for GitHub, and edits of them, on a real Gitea and its runner. It needs
# the program gitea, 1.25 or later, and builds the runner. It also restarts the runner during a run, and
# compares the verdicts of the jobs in testdata/moves.yml before and after their move to weir.
GITEA ?= gitea
RUNNER_VERSION := v1.0.9-0.20260731160927-34bfa1915022
gitea:
	@tmp=$$(mktemp -d) && trap 'rm -rf '$$tmp EXIT && GOBIN=$$tmp $(GO) install gitea.com/gitea/runner@$(RUNNER_VERSION) && \
	  $(GO) build -o $$tmp/ci . && WEIR=$(WEIR) ../with-cluster $$tmp/ci -gitea $(GITEA) -runner $$tmp/runner
