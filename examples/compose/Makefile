# make check: validate compose.yaml, if Compose is installed.
.PHONY: check
check:
	@if docker compose version >/dev/null 2>&1; then docker compose config --quiet && echo "compose: compose.yaml is valid"; \
	  else echo "compose: not checked: docker compose is not installed"; fi
