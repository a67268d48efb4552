# make check: build the program and run it like a worker: in a checkout, with the payload on
# standard input, and with the job's output on file descriptor 3.
GO ?= go
.PHONY: check
check:
	@tmp=$$(mktemp -d) && trap 'rm -rf '$$tmp EXIT && $(GO) build -o $$tmp/checksums . && cd ../obuilder && \
	  echo '*.spec' | $$tmp/checksums 3>$$tmp/output >$$tmp/log && sha256sum --check --quiet $$tmp/log && \
	  echo "sha256:$$(sha256sum <$$tmp/log | cut -d ' ' -f 1)" | diff - $$tmp/output && \
	  ! echo | $$tmp/checksums 3>/dev/null 2>$$tmp/log && grep -q 'has no pattern' $$tmp/log && echo "custom: the sums are right"
