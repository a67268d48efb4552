WEIR ?= weir

.PHONY: check run

run: ## simulate both workloads under two policies
	$(WEIR) sim --workload opam-ci.json
	$(WEIR) sim --workload warm.json

check: ## simulate the script and a short workload
	$(WEIR) sim --times fair.sim
	sed 's/"168h"/"6h"/' opam-ci.json > short.json.tmp
	$(WEIR) sim --workload short.json.tmp --seeds 2; code=$$?; rm -f short.json.tmp; exit $$code
