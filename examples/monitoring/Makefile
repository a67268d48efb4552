# make check: check the configuration and the rules with promtool, run the rules' unit tests,
# and check that weir has every metric in the rules and dashboards, and the manual every alert.
.PHONY: check
check:
	@./check.sh
