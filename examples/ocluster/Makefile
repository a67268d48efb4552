# make check: start a gateway beside a cluster on this machine, and make a capability for it.
.PHONY: check
check:
	@WEIR=$(WEIR) ../with-cluster ./check.sh
