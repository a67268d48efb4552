# make check: run each step like its CI system, against a cluster on this machine.
GO ?= go
.PHONY: check
check:
	@tmp=$$(mktemp -d) && trap 'rm -rf '$$tmp EXIT && $(GO) build -o $$tmp/ci . && WEIR=$(WEIR) ../with-cluster $$tmp/ci
