# make check: check compose.yaml as Compose would, and its commands against weir's flags. It needs no Docker.
WEIR ?= weir

.PHONY: check
check:
	@commands=$$(go -C ../../internal/testenv/testdata/composecheck run . "$(CURDIR)/compose.yaml") && [ -n "$$commands" ] && \
	  echo "$$commands" | while read -r args; do "$(WEIR)" $$args --help >/dev/null || exit 1; done
	@echo "compose: compose.yaml is valid, and weir knows its flags"
