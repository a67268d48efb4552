# make check: run the CI step against a cluster on this machine, twice with the same key, and
# once with a build that fails.
.PHONY: check
check:
	@WEIR=$(WEIR) ../with-cluster ./check.sh
