# make check: check the syntax of the scripts.
.PHONY: check
check:
	@sh -n weir_worker.freebsd && sh -n weir_worker.openbsd && echo 'rc: the syntax is valid'
