# make check: check and format the specs, and translate one to a Dockerfile. cli/e2e/selftest
# builds weir.spec on a real cluster.
.PHONY: check
check:
	@$(WEIR) obuilder check hello.spec weir.spec
	@for s in hello weir; do $(WEIR) obuilder fmt $$s.spec | diff $$s.spec - || exit 1; done
	@$(WEIR) obuilder dockerfile --buildkit hello.spec | grep -q '^COPY --from=dev /src/hello.txt /usr/share/hello.txt$$'
