# make check: build the manifests with new certificates, and check them against Kubernetes'
# types and weir's flags.
.PHONY: check
check:
	@WEIR=$(WEIR) ./check.sh
