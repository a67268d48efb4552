# make check: verify the units with systemd-analyze.
.PHONY: check
check:
	@WEIR=$(WEIR) ./check.sh
