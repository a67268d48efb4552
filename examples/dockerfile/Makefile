# make check: check that weir accepts the command line. cli/e2e/selftest runs the build on a real
# cluster with BuildKit.
.PHONY: check
check:
	@out=$$(WEIR=$(WEIR) WEIR_CAPABILITY=/nosuch REPO=https://git.example.org/weir.git COMMIT=$$(printf '%040d' 1) \
	  IMAGE=registry.example.org/weir CI_STEP_ID=1 ./submit.sh 2>&1); \
	  echo "$$out" | grep -q '/nosuch' || { echo "$$out"; exit 1; }
