# make check: build the program and run it against a cluster on this machine.
GO ?= go
.PHONY: check
check:
	@tmp=$$(mktemp -d) && trap 'rm -rf '$$tmp EXIT && $(GO) build -o $$tmp/goclient . && \
	  out=$$(WEIR=$(WEIR) ../with-cluster sh -c "$$tmp/goclient "'$$WEIR_POOL echo hello from weir') && \
	  case "$$out" in *"hello from weir"*) echo "goclient: the log arrived";; *) echo "goclient: no log: $$out"; exit 1;; esac && \
	  WEIR=$(WEIR) ../with-cluster sh -c "cd $$tmp && ./goclient -upload '$(CURDIR)' -artifact copy "'$$WEIR_POOL cp main.go copy' && \
	  cmp main.go $$tmp/copy && echo "goclient: the file came back"
