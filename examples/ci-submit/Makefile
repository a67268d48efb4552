# make check: run, retry and cancel the scripts against a cluster on this machine.
.PHONY: check
check:
	@WEIR=$(WEIR) ../with-cluster ./check.sh
