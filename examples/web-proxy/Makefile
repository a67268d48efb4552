# make check: serve a cluster's pages through nginx and Caddy, on this machine.
.PHONY: check
check:
	@WEIR=$(WEIR) ../with-cluster ./check.sh
