# make check: start a cluster on this machine with node.yaml and worker.yaml, but other names,
# ports and directories, and run a build.
.PHONY: check
check:
	@WEIR=$(WEIR) ./check.sh
