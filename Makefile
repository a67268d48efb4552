# weir: see `make help`.
GO      ?= go
TOOLS   := $(GO) tool -modfile=.ci/tools/go.mod
VERSION ?= $(shell git describe --tags --always --dirty 2>/dev/null || echo dev)
LDFLAGS := -w -X github.com/weirbuild/weir/cli.Version=$(VERSION) \
  $(shell TZ=UTC git log -1 --date=format-local:%Y-%m-%dT%H:%M:%SZ --format='-X github.com/weirbuild/weir/cli.Commit=%H -X github.com/weirbuild/weir/cli.Date=%cd' 2>/dev/null)
PREFIX  ?= /usr/local
# Programs need no C library. Like releases, they have no debugging information. All targets share what is compiled.
export CGO_ENABLED := 0
COMPILE_FLAGS := -trimpath -gcflags=all=-dwarf=false
export GOFLAGS := $(COMPILE_FLAGS) $(shell $(GO) env GOFLAGS)
# The demo and the quick tests spend more time compiling than running. So they turn off inlining,
# except in the standard library. gRPC's tracing is unused, and its templates make the linker keep every method.
# The tag quick leaves out slow tests that take long to compile.
QUICK_FLAGS := '-gcflags=all=-l -dwarf=false' -gcflags=std=-dwarf=false -tags=grpcnotrace,quick
demo test: GOFLAGS += $(QUICK_FLAGS)
# The compiler and the linker are faster if they collect garbage rarely, while they use little memory.
RARE_GC := GOGC=1000 GOMEMLIMIT=1GiB
PROCESSOR_COUNT = $(shell CGO_ENABLED=0 $(GO) run $(COMPILE_FLAGS) ./internal/testenv/cpus)
# One package at once for each processor, and one more; in each, two tests for each processor.
# With more, a slow machine leaves the tests' nodes too little processor time to answer within their timeouts.
# Tests are vetted by make check. The compiler and the linker run at a low priority, so that they do not make running tests
# miss their deadlines. For the quick tests it is only a little lower, or other work on a developer's machine would starve them.
NICENESS := 10
test: NICENESS := 1
TESTFLAGS ?= -timeout 40m -vet=off -toolexec 'nice -n $(NICENESS) env $(RARE_GC)' -p $(shell echo $$(($(PROCESSOR_COUNT) + 1)))
PARALLEL  ?= -parallel $(shell echo $$((2 * $(PROCESSOR_COUNT))))
# Go starts packages as they are listed. The longest come first: none is then left over at the end.
LONGEST := ./cli/e2e/processtest ./cli/release/packages ./workerd/internal/kind/docker ./cli/e2e/streamtest ./cli/e2e/cachetest ./scheduler/clustertest ./raftnode ./scheduler/internal/leader ./proto/client ./scheduler/internal/buildlog \
  ./workerd/internal/git ./workerd/session ./cli/release ./cli/e2e/treetest ./cli/internal/web ./workerd/internal/kind/obuilder ./workerd/internal/container/fetch ./workerd/supervise

.PHONY: help build install tag release platforms demo test test-slow test-deps race race-build simulate chaos soak fuzz check lint fmt proto proto-check examples bench test-release test-gitea vm-test test-processors test-kubernetes-deps test-kubernetes test-windows-deps test-windows api-check clean

help: ## list the targets
	@awk -F ':.*## ' '/^[a-z0-9-]+:.*## / {printf "  make %-20s %s\n", $$1, $$2}' $(MAKEFILE_LIST)

BUILD = $(RARE_GC) .ci/show-progress $(GO) build -v -ldflags '$(LDFLAGS)'
build: ## bin/weir, the whole product
	@$(BUILD) -o bin/weir ./cli/weir

install: build ## put the program in PREFIX/bin (/usr/local/bin)
	install -d '$(DESTDIR)$(PREFIX)/bin'
	install -m 755 bin/weir '$(DESTDIR)$(PREFIX)/bin/weir'

tag: ## commit and tag VERSION=1.2.0, before make release
	@$(GO) run ./cli/release -tag -version '$(VERSION)'

release: ## make everything that VERSION=1.2.0 is published as, in bin/release
	@$(GO) run ./cli/release -version '$(VERSION)' -out bin/release

bin/vet: .ci/vet/main.go .ci/tools/go.mod
	@$(GO) build -modfile=.ci/tools/go.mod -o $@ $<

SYSTEMS ?= windows/amd64 darwin/arm64
platforms: bin/vet ## vet everything for other SYSTEMS (Windows and macOS); make release compiles for them
	@for system in $(SYSTEMS); do \
	  echo "vet $$system"; GOOS=$${system%/*} GOARCH=$${system#*/} bin/vet ./... || exit 1; done
	@echo "check that linux/arm compiles"; GOOS=linux GOARCH=arm bin/vet -test=false -printf -asmdecl ./cli/weir

demo: ## three nodes, two workers, a build, and the leader's death
	@$(BUILD) -o bin/demo/weir ./cli/weir
	@bin/demo/weir dev

# The report prints what go test would, and then what was skipped and why. With -quick, it is shorter.
REPORT := $(GO) run ./internal/testenv/report
test test-slow race: SHELL := bash
# This variable chooses the full form of the tests.
test-slow race simulate chaos fuzz bench test-386 test-386-small test-gitea: export WEIR_TEST_SLOW := 1

test: ## the quick tests: they need only Go and git, and change nothing on this machine
	@echo 'Compiling and running the quick tests. The first time takes minutes.'
	@set -o pipefail; unset WEIR_TEST_SLOW WEIR_TEST_RELEASE WEIR_NO_SKIP; GOGC=400 $(GO) test -json $(TESTFLAGS) $(PARALLEL) $(LONGEST) ./... | \
	  $(REPORT) -quick -packages $$($(GO) list -e -find ./... | wc -l)

test-slow: ## all but the nightly tests, in their full form; many need root and what make test-deps installs
	@set -o pipefail; $(GO) test -json $(TESTFLAGS) $(PARALLEL) $(LONGEST) ./... | $(REPORT)

test-release: bin/vet ## as root, nightly: weir builds and installs itself, every benchmark runs, rarer systems are vetted
	@$(MAKE) -s platforms SYSTEMS='freebsd/amd64 openbsd/amd64 linux/arm linux/386'
	@for arch in ppc64le riscv64 s390x; do \
	  echo "vet linux/$$arch"; GOOS=linux GOARCH=$$arch bin/vet -test=false ./cli/weir ./raftnode/... ./workerd/... || exit 1; done
	WEIR_TEST_RELEASE=1 WEIR_NO_SKIP=1 $(REPORT) -run-release $(GO) test -json -vet=off -count=1 -p 1 -timeout 3h

# Downloads wait for the network and compilers for the processors, so they run side by side. Only one apt runs at a time.
test-deps: ## INSTALLS what the slow tests and the examples need: as root also Docker, systemd and Chromium
	@$(MAKE) -s -j 3 download-deps engine-deps release-deps

.PHONY: basic-deps download-deps engine-deps release-deps base-image-deps
basic-deps: ## INSTALLS the part of test-deps that comes from Debian
	@.ci/deps

download-deps: basic-deps ## INSTALLS the part of test-deps with Docker, Chromium and the linters
	@.ci/docker
	@.ci/browser
	@.ci/promtool
	@$(GO) mod download github.com/google/go-cmp
	@for tool in buf actionlint buildx; do .ci/tool $$tool >/dev/null || exit 1; done

engine-deps: ## the part of test-deps that builds an S3 server and BuildKit
	@.ci/s3
	@[ "$$(id -u)" -ne 0 ] || .ci/buildkit/build

release-deps: basic-deps ## the part of test-deps that builds the last release
	@.ci/released >/dev/null || [ -z "$$WEIR_NO_SKIP" ]

base-image-deps: ## builds a base image, which make test-release needs
	@.ci/base-image >/dev/null

# End-to-end tests, also those of releases, are left out: the programs that they start have no detector.
RACE ?= $(shell $(GO) list -e -find ./... | grep -v -e /cli/e2e/ -e /cli/release)
# Only the test binaries need cgo. The programs that they build share what the other targets have compiled.
race: ## all but the end-to-end tests under the race detector, like make test-slow; or only RACE='./cli/internal/...'
	@set -o pipefail; CGO_ENABLED=1 $(GO) test -race -exec 'env CGO_ENABLED=0' -json $(TESTFLAGS) $(RACE) | $(REPORT)

race-build: ## only compile what make race needs
	@CGO_ENABLED=1 $(GO) list -race -test -deps -export $(RACE) >/dev/null

SEED   ?= 1
SEEDS  ?= 100
# How many histories may serve late. Only .ci/run allows any.
LATE   := 0
simulate: ## SEEDS (100) histories of a cluster on a fake clock, from SEED (1); keeps the logs of failures in bin/simulation
	@$(GO) test -C scheduler/clustersim -vet=off -count=1 -timeout 0 -run Histories -seed $(SEED) -seeds $(SEEDS) -late $(LATE) -logs '$(CURDIR)/bin/simulation'

FAULTS ?= 100
SITES  ?= 3 2+2+1 1+1+1 crowd gateways
chaos: ## as root: FAULTS (100) faults, or FOR=2h, in the order of SEED (1), for each layout in SITES
	for sites in $(SITES); do \
	  WEIR_NO_SKIP=1 $(GO) test -v -count=1 -timeout 0 ./cli/e2e/chaostest -run Chaos -sites $$sites -faults $(FAULTS) -seed $(SEED) $(if $(FOR),-for $(FOR)) || exit 1; done

soak: ## as root: OCluster's load on small disks, with few faults, FOR an hour unless you say otherwise
	@$(MAKE) -s chaos SITES=soak

FUZZTIME ?= 30s
fuzz: ## run every fuzzer, each for FUZZTIME (30s)
	@grep -r '^func Fuzz' --include='*_test.go' . | sed 's|/[^/]*_test.go:func | |; s|(.*||' | while read dir name; do \
	  echo "== $$dir $$name"; $(GO) test -run '^$$' -fuzz "^$$name\$$" -fuzztime $(FUZZTIME) -fuzzminimizetime 50x $$dir || exit 1; done

check: build platforms lint proto-check api-check examples ## format, vet, linters, generated code, stable API, examples, other systems

lint: ## gofmt, vet, staticcheck, errcheck, actionlint
	@out=$$(gofmt -l $$(git ls-files '*.go' 2>/dev/null || find . -name '*.go')); test -z "$$out" || { echo "not gofmt-clean:"; echo "$$out"; exit 1; }
	$(GO) vet ./...
	$(GO) vet -tags quick $$(grep -rl --include='*_test.go' '^//go:build.*!quick' . | xargs dirname | sort -u)
	$(TOOLS) staticcheck ./...
	$(TOOLS) errcheck -ignoretests -exclude .errcheck ./...
	"$$(.ci/tool actionlint)" .github/workflows/*.yml

fmt: ## format the code
	gofmt -w $$(git ls-files '*.go')

proto: ## generate Go from the .proto files, with pinned tools
	buf=$$(.ci/tool buf) && cd proto && "$$buf" lint && "$$buf" generate

proto-check: ## fail when the generated code is stale
	@tmp=$$(mktemp -d) && trap 'rm -rf '$$tmp EXIT && cp -r proto/pb $$tmp/was && $(MAKE) -s proto && \
	  { diff -r $$tmp/was proto/pb >/dev/null || { echo "proto/pb was stale: commit what 'make proto' made"; exit 1; }; }

api-check: ## fail when the stable Go API would break programs written against the last release
	@.ci/apidiff

examples: build ## run the examples; those for CI are tested in cli/e2e/citest
	@for d in $(dir $(wildcard examples/*/Makefile)); do echo "== $$d"; $(MAKE) -s -C $$d WEIR=$(CURDIR)/bin/weir check || exit 1; done

# The BuildKit that make test-deps installs, if it has.
BUILDKIT := $(lastword $(wildcard $(or $(XDG_CACHE_HOME),$(HOME)/.cache)/weir/buildkit-v*))
bench: build ## measure everything against its limit; takes about an hour
	@PATH="$$PATH$(addprefix :,$(BUILDKIT))" bin/weir bench
	@$(GO) test -run '^$$' -bench 'Run|Cached' -benchtime 20x ./workerd/internal/kind/obuilder
	@$(GO) test -run '^$$' -bench BusyCache -benchtime 3x -timeout 30m ./workerd/internal/kind/obuilder
	@$(GO) test -run '^$$' -bench RecordOfSources -benchtime 9x ./workerd/internal/kind/command
	@$(GO) test -run '^$$' -bench . -benchtime 1x ./cli/internal/web
	@$(GO) test -run '^$$' -bench . -benchtime 1x -timeout 30m ./cli/e2e/streamtest
	@$(GO) test -run '^$$' -bench 'Gateway(Small|Waiting)Jobs' -benchtime 10x ./cli/e2e/processtest
	@$(GO) test -run '^$$' -bench PullRequest -benchtime 1x -timeout 2h ./cli/e2e/processtest
	@$(GO) test -count=1 -parallel 1 -run 'LostQuorum|FullDisk' ./cli/e2e/processtest -timed
	@WEIR_TEST_RELEASE=1 $(GO) test -count=1 -v -run ReportsDoNotDelayCommits ./scheduler/clustertest -timed

vm-test: ## containers, limits and isolation on Debian's kernel, with cgroups of version 2; up to half an hour
	@.ci/vm/run

.PHONY: test-386 test-386-small test-arm-deps test-arm
TEST_386 = $(GO) test -vet=off -count=1 -timeout 60m ./cli/e2e/archtest -386
test-386: test-386-small ## as root on amd64: a 32-bit client and worker, with files and logs above 4 GiB; needs 30 GiB of disk
	$(TEST_386) -run Test386Large

test-386-small: ## test-386 without the large files
	GOARCH=386 $(GO) test -vet=off ./proto/bundle ./cli/internal/ocluster/capnp ./workerd/spool ./workerd/supervise \
	  ./workerd/internal/process/proclist ./workerd/internal/container/runc/pidone ./workerd/internal/container/runc
	$(TEST_386) -run Test386 -skip Test386Large

test-arm-deps: ## INSTALLS QEMU and mmdebstrap
	@DEBIAN_FRONTEND=noninteractive apt-get -qq -o DPkg::Lock::Timeout=500 install -y --no-install-recommends qemu-system-arm mmdebstrap

test-arm: ## as root: workers and images for arm64 and arm, on Debian's arm64 kernel under QEMU
	@.ci/vm/run-arm

PROCESSORS ?= arm64 ppc64le riscv64 s390x
test-processors: ## as root: a node, a worker and builds on other PROCESSORS, under QEMU
	@.ci/processors $(PROCESSORS)

GITEA ?= gitea
GITEA_RUNNER_VERSION := v1.0.9-0.20260731160927-34bfa1915022
test-gitea: ## the workflows of examples/ci on a real Gitea; needs the program gitea, 1.25 or later, and builds its runner
	@tmp=$$(mktemp -d) && trap 'rm -rf '$$tmp EXIT && GOBIN=$$tmp $(GO) install gitea.com/gitea/runner@$(GITEA_RUNNER_VERSION) && \
	  $(GO) test -v -count=1 -timeout 0 ./cli/e2e/citest -run OnGitea -gitea $(GITEA) -runner $$tmp/runner

test-kubernetes-deps: ## INSTALLS containerd, and Kubernetes with micromamba
	@.ci/kubernetes/deps

test-kubernetes: build ## as root: examples/kubernetes on a real Kubernetes, with restarts and an eviction
	@WEIR=bin/weir .ci/kubernetes/run

test-windows-deps: ## INSTALLS Wine and a cross compiler, and builds a git for Windows
	@.ci/windows/deps

test-windows: ## as root: the worker's tests and a real build on Windows, under Wine
	@.ci/windows/run

clean: ## remove what was built
	rm -rf bin
