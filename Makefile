# make help lists the targets, each with one line of text.

SHELL := /bin/bash
.SHELLFLAGS := -eu -o pipefail -c
.DEFAULT_GOAL := help
# Two lines of a recipe never run at the same time, also with -j: the steps time themselves and share bin/.
.NOTPARALLEL:

GO := $(shell command -v go || echo /usr/local/go/bin/go)
export PATH := $(dir $(GO)):$(PATH)

VERSION = $(shell scripts/version.sh)
COMMIT  = $(shell git rev-parse HEAD 2>/dev/null || echo unknown)
# The time of all files in packages, so that the same commit gives the same bytes.
SOURCE_DATE_EPOCH ?= $(shell git log -1 --format=%ct)
LINKER  = -s -w -X main.version=$(VERSION) -X main.commit=$(COMMIT)
# Without the part of cli that writes manual pages, and without the tables for a debugger: they slow down the start of
# the program, and a run that finds no new transaction is hardly more than that start.
BUILD   = CGO_ENABLED=0 $(GO) build -trimpath -buildvcs=false -tags urfave_cli_no_docs -ldflags '$(LINKER)'

PREFIX ?= /usr/local
# given is the value of a variable if the command line sets it.
given = $(if $(filter command,$(origin $1)),$($1))

FUZZTIME   ?= 20s
ROUNDS     ?= 1000
HISTORIES  ?= 3000
YEARS      ?= 1000
EXPLORE_LIMIT ?= 5000000
# Faults to play in place of random ones, separated by semicolons: once, or over and over for CLUSTER_ROUNDS rounds.
export CLUSTER_PLAY ?=
CLUSTER_ROUNDS ?= $(if $(CLUSTER_PLAY),0,100)
# A directory for the machines' logs. Without it, only a failed test keeps them, in a temporary directory.
CLUSTER_LOGS ?=
BENCH_SIZE ?= 1024
BENCH_RUNS ?= 3
# The table of growth also has these sizes; 4096 would take ten more minutes and 25 GiB of disk.
BENCH_SIZES ?= 64 256
# Increments of the long histories; 20000 would take ten more minutes.
BENCH_LONG  ?= 1000 5000
BENCH_DIR   ?= bench-data
# More arguments for scripts/bench/bench.py, such as --keep.
BENCHFLAGS ?=
PACKS_NEEDS := restic rsync sshd:openssh-server
CLUSTER_NEEDS := sshd:openssh-server ip:iproute2 corosync pacemakerd:pacemaker crm_mon:pacemaker-cli-utils pcs \
	ocf-tester:resource-agents
# The tests of hosts with systemd, Pacemaker, keepalived, the packages and the image, which only make test-all runs.
HOSTS := $(addprefix ./scripts/interop/,cluster container hosts machine packages)
MOUNTS := ./scripts/interop/mounts

# The tests in scripts start thousands of processes, some under ptrace. make test leaves them to .ci/run.
PRODUCT := $(patsubst %,./%/...,cmd filestorage fixtures incremental internal restore transport)
# make lint runs the tests of scripts/lint.
SCRIPTS = $(filter-out zodbrepl/scripts/lint,$(shell $(GO) list ./scripts/...))

# Tests run in small scopes (-short), and with FULL=1 at full size. See docs/development.md.
FULL  ?=
SHORT := $(if $(FULL),,-short)
# Random tests take their seed from TEST_SEED, or else use a fixed one. These targets draw a new one.
NEW_SEED := $(shell echo $$((RANDOM * 32768 + RANDOM + 1)))
test-all kill lastcopy walk years cluster: export TEST_SEED := $(or $(TEST_SEED),$(NEW_SEED))
# Arguments for go test, such as GOTESTFLAGS='-run TestShip -v'. To keep results, go test would look at every file that
# a test has opened, for minutes.
GOTESTFLAGS ?= -count=1

# The tests call fsync all the time, and no test can detect whether fsync works: memory is as good as a disk, and many
# times faster.
SHM := $(shell [ -w /dev/shm ] && [ "$$(df --output=avail -k /dev/shm 2>/dev/null | tail -n 1)" -ge 2097152 ] && \
	echo /dev/shm)
ifneq ($(SHM),)
test test-root race interop seaweedfs hosts mounts bench-mounts kill lastcopy walk years: export TMPDIR := $(SHM)
endif

# With the same options everywhere, the dependencies are compiled once, and all clones share them. The compiler and
# the tests are faster when they collect garbage less often. make lint runs vet.
CHECKS := s3-server test test-root race interop seaweedfs hosts mounts lint kill lastcopy walk years cluster explore
$(CHECKS) demo dist bench-mounts: export GOFLAGS := -trimpath -buildvcs=false $(GOFLAGS)
$(CHECKS): export GOGC := 300
GOTEST = $(GO) test -vet=off -exec '"$(CURDIR)/scripts/run-test.sh"'
RACE   = env CGO_ENABLED=1 $(GOTEST) -race -short -timeout $(if $(FULL),90m,40m) $(GOTESTFLAGS)

# These weigh memory or read the source, which is slow under the race detector. make test runs them, as does FULL=1.
RACE_SKIP := TestManyBlobsAreNotHeldInMemory|TestEveryWrapperPassesTheAbilitiesOn

# A process with the race detector sleeps for a second before it ends; tests start hundreds.
race: export GORACE := atexit_sleep_ms=0

.PHONY: help
help: ## print this list
	@awk -F ':.*## ' '/^[a-z-]+:.*## / { printf "make %-14s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

.PHONY: build
build: ## bin/zodbrepl, one static binary
	$(BUILD) -o bin/zodbrepl ./cmd/zodbrepl

.PHONY: install
install: export PREFIX := $(PREFIX)
install: ## build, and install the binary, scripts, manual pages and units under DESTDIR and PREFIX (/usr/local)
	@scripts/install/install.sh '$(call given,VERSION)' '$(call given,COMMIT)'

.PHONY: dist
dist: ## dist/: static binaries, .deb, .rpm, wheels and images for Linux on amd64 and arm64, SBOMs, checksums
	rm -rf dist
	for arch in amd64 arm64; do GOOS=linux GOARCH=$$arch $(BUILD) -o dist/zodbrepl-linux-$$arch ./cmd/zodbrepl; done
	SOURCE_DATE_EPOCH=$(SOURCE_DATE_EPOCH) $(GO) run ./scripts/dist $(VERSION)

# The tests would install it too, but several at once, and within their timeouts.
.PHONY: s3-server
s3-server:
	@[ '$(TEST_S3)' = none ] || internal/testing/s3test/install.sh $(or $(TEST_S3),versitygw) >/dev/null

# cmd/zodbrepl is half of the work, and runs several processes. With more packages beside it, it would end last.
.PHONY: test
test: export TEST_S3 := $(or $(TEST_S3),$(if $(FULL),versitygw,none))
test: s3-server ## the product, in small scopes, with fixed seeds and without an S3 server; needs only Go
	CGO_ENABLED=0 $(GOTEST) $(SHORT) -p 3 -timeout $(if $(FULL),2h,20m) $(GOTESTFLAGS) \
		$(PRODUCT) $(if $(FULL)$(TEST_SCRIPTS),$(SCRIPTS))

# For .ci/run. Without root, make test writes a line to TEST_ROOT_LIST for each test that needs it: package and name.
.PHONY: test-root
test-root:
	test -s "$$TEST_ROOT_LIST"
	CGO_ENABLED=0 $(GOTEST) $(SHORT) -p 3 -timeout $(if $(FULL),2h,20m) $(GOTESTFLAGS) \
		-run "^($$(cut -d' ' -f2 "$$TEST_ROOT_LIST" | sort -u | paste -sd'|'))\$$" \
		$$(cut -d' ' -f1 "$$TEST_ROOT_LIST" | sort -u)

.PHONY: test-all
test-all: ## every test at full size, with a new seed or TEST_SEED; needs root; installs what it needs
	FULL=1 HISTORIES=150 .ci/run lint test race interop seaweedfs hosts+walk mounts demo

.PHONY: c-compiler
c-compiler:
	@command -v "$$($(GO) env CC)" >/dev/null || scripts/debian.sh gcc:build-essential

# The years of the simulated site start the same goroutines as its tables, which would only add time.
.PHONY: race
race: s3-server c-compiler ## the tests of concurrency (FULL=1: all, in small scopes) under the race detector
ifneq ($(FULL),)
	$(RACE) -p 4 -skip 'TestASiteSurvives(Each|Two|AHarm)' ./...
else
	packages=$$(scripts/concurrent.sh packages); $(RACE) -p 4 -skip '$(RACE_SKIP)' $$packages
	scripts/concurrent.sh tests | xargs -r -L 1 -P 3 $(RACE)
endif

.PHONY: interop
interop: ## tests against the real ZODB, ZEO, repozo and OpenSSH; needs root; installs what it needs
	scripts/venv.sh .venv $(if $(FULL),.venv58 .venvplone60 .venvrel)
	$(if $(FULL),scripts/python2.sh && scripts/plonesite/site.sh && scripts/addon.sh easyform zodbverify)
	scripts/debian.sh age strace zstd mkfs.ext4:e2fsprogs sshd:openssh-server sftp:openssh-client \
		$(if $(FULL),mkfs.xfs:xfsprogs promtool:prometheus rclone proftpd:proftpd-mod-crypto systemd-analyze:systemd)
	CGO_ENABLED=0 $(GOTEST) -tags interop $(SHORT) -p 3 -timeout $(if $(FULL),2h,30m) $(GOTESTFLAGS) \
		$(filter-out $(HOSTS) $(MOUNTS),$(shell $(GO) list -tags interop ./scripts/interop/... | sed 's/^zodbrepl/./'))
	CGO_ENABLED=0 $(GOTEST) -tags interop $(SHORT) -timeout 20m $(GOTESTFLAGS) ./scripts/kill -skip OffSite \
		$(if $(FULL),-kill.rounds=60)
	CGO_ENABLED=0 $(GOTEST) -tags interop $(SHORT) $(GOTESTFLAGS) ./transport/ssh -run TestOpenSSHReads
ifneq ($(FULL),)
	CGO_ENABLED=0 $(GOTEST) -tags interop -timeout 20m $(GOTESTFLAGS) ./cmd/zodbrepl -run TestNothingThatIsRead
endif

# The simulated site has its bucket in memory, whatever the server.
.PHONY: seaweedfs
seaweedfs: ## the packages whose tests use S3, in small scopes, against seaweedfs; needs micromamba
	@internal/testing/s3test/install.sh seaweedfs >/dev/null
	TEST_S3=seaweedfs CGO_ENABLED=0 $(GOTEST) -short -p 4 -timeout 30m -skip TestASiteSurvives $(GOTESTFLAGS) \
		$$($(GO) list -f '{{.ImportPath}} {{.TestImports}} {{.XTestImports}}' ./... | awk '/s3test/ { print $$1 }')

.PHONY: hosts
hosts: ## the runbooks, systemd, Pacemaker, keepalived, the packages and the image, on hosts in namespaces; needs root
	scripts/venv.sh .venv
	scripts/debian.sh strace systemd-analyze:systemd dbus-daemon:dbus pkcheck:polkitd sftp:openssh-client \
		xmllint:libxml2-utils keepalived curl rpm sudo $(CLUSTER_NEEDS)
	scripts/interop/container/tools.sh
	CGO_ENABLED=0 $(GOTEST) -tags interop -timeout 45m $(GOTESTFLAGS) $(HOSTS)

# The guests wait for leases and grace periods much of the time, so all tests run at once.
.PHONY: mounts
mounts: ## the README's pair on NFS 4.2, NFS 3 and Samba, and power cuts on ext4, under real kernels; needs root
	scripts/venv.sh .venv
	CGO_ENABLED=0 $(GOTEST) -tags interop -parallel 7 -timeout 60m $(GOTESTFLAGS) $(MOUNTS)

.PHONY: lint
lint: ## gofmt, vet, staticcheck, shellcheck, ruff, mypy, tidy modules, and the rules of scripts/lint
	scripts/lint/lint.sh

.PHONY: release-guard
release-guard: ## record the data and the interface of the release RELEASE (a commit) in fixtures/released
	scripts/release/add.sh $(RELEASE)

.PHONY: fuzz
fuzz: ## run every fuzz target for FUZZTIME (20s)
	scripts/lint/fuzz.sh $(FUZZTIME)

.PHONY: kill
kill: s3-server ## kill backup, ship, watch and recover at random moments, ROUNDS (1000) times
	CGO_ENABLED=0 $(GOTEST) -count=1 -timeout 0 -v ./scripts/kill -kill.rounds=$(ROUNDS) $(GOTESTFLAGS)

.PHONY: lastcopy
lastcopy: ## fail each read of each command that destroys data, in each way; over an hour
	CGO_ENABLED=0 $(GOTEST) -count=1 -timeout 0 -v ./scripts/lastcopy -lastcopy.all $(GOTESTFLAGS)

.PHONY: walk
walk: s3-server ## check every promise in HISTORIES (3000) random histories of three hosts
	CGO_ENABLED=0 $(GOTEST) -count=1 -timeout 0 -v ./restore \
		-run TestAnyHistoryOfASite -rapid.checks=$(HISTORIES) $(GOTESTFLAGS)
	CGO_ENABLED=0 $(GOTEST) -count=1 -timeout 0 -v ./restore \
		-run TestAnyHistoryOffSite -rapid.checks=$$((($(HISTORIES) + 9) / 10)) $(GOTESTFLAGS)

.PHONY: years
years: ## harm a simulated site in YEARS (1000) histories of a year, with the seeds from TEST_SEED on
	CGO_ENABLED=0 $(GOTEST) -count=1 -timeout 0 -v ./cmd/zodbrepl -run TestASiteSurvivesAnyYear -site.years=$(YEARS) \
		$(GOTESTFLAGS)

.PHONY: cluster
cluster: ## let CLUSTER_ROUNDS (100) random things fail in Pacemaker clusters of three machines; needs root; hours
	scripts/venv.sh
	scripts/debian.sh $(CLUSTER_NEEDS)
	CGO_ENABLED=0 $(GOTEST) -tags interop -count=1 -timeout 0 -v ./scripts/interop/cluster \
		-cluster.rounds=$(CLUSTER_ROUNDS) -cluster.play="$$CLUSTER_PLAY" -cluster.logs='$(abspath $(CLUSTER_LOGS))' \
		$(GOTESTFLAGS)

.PHONY: explore
explore: ## explore the protocol of the log in large scopes, of at most EXPLORE_LIMIT states each, 1 GB for 5 million
	EXPLORE=1 EXPLORE_LIMIT=$(EXPLORE_LIMIT) CGO_ENABLED=0 $(GOTEST) -count=1 -timeout 0 -v ./incremental/history \
		-run TestTheProtocol $(GOTESTFLAGS)

.PHONY: demo
demo: ## show everything in a minute, without Python and root
	@CGO_ENABLED=0 $(GO) run ./scripts/demo

.PHONY: bench
bench: ## compare with repozo, ZODB, cp, rclone, restic and rsync; BENCH_SIZE (1024) MiB, BENCH_RUNS (3); 3 hours
	$(if $(findstring --tables,$(BENCHFLAGS)),,scripts/debian.sh $(PACKS_NEEDS))
	scripts/venv.sh .venv
	$(MAKE) --no-print-directory build
	$(BUILD) -o bin/ ./scripts/bench/limit ./scripts/bench/increments ./scripts/bench/loads ./scripts/bench/delay
	.venv/bin/python scripts/bench/bench.py --size $(BENCH_SIZE) --sizes '$(BENCH_SIZES)' --long '$(BENCH_LONG)' \
		--runs $(BENCH_RUNS) --dir $(BENCH_DIR) $(BENCHFLAGS)

.PHONY: bench-latency
bench-latency: ## only the tables of commits beside a backup, and of cached pages after one
	$(MAKE) --no-print-directory bench BENCHFLAGS='--tables latency,cache $(BENCHFLAGS)'

.PHONY: bench-live
bench-live: ## only the tables of a live backup: from a commit to the standby; needs sshd and rsync; 8 minutes
	scripts/debian.sh sshd:openssh-server rsync:rsync
	$(MAKE) --no-print-directory bench BENCHFLAGS='--tables live $(BENCHFLAGS)'

.PHONY: bench-packs
bench-packs: ## only the table of packs that are sent as patches; needs sshd, restic and rsync; about an hour
	scripts/debian.sh $(PACKS_NEEDS)
	$(MAKE) --no-print-directory bench BENCHFLAGS='--tables packs $(BENCHFLAGS)'

.PHONY: bench-s3
bench-s3: ## only the table of a bucket and of encryption; needs rclone; 15 minutes with BENCH_RUNS=1
	scripts/debian.sh rclone
	$(MAKE) --no-print-directory bench BENCHFLAGS='--tables s3 $(BENCHFLAGS)'

.PHONY: bench-uplink
bench-uplink: ## first copies to a bucket at 1 Mbit/s, compared with one TCP stream; needs root; 7 minutes
	scripts/debian.sh rclone tc:iproute2
	$(MAKE) --no-print-directory bench BENCHFLAGS='--tables uplink $(BENCHFLAGS)'

.PHONY: bench-zeo
bench-zeo: ## only the table of clients that read from zodbrepl's ZEO server, and from the real one
	$(MAKE) --no-print-directory bench BENCHFLAGS='--tables zeo $(BENCHFLAGS)'

.PHONY: bench-sftp
bench-sftp: ## compare ship with sftp, on loopback and with 50 ms of delay; needs root and sshd; over 10 minutes
	scripts/debian.sh sshd:openssh-server sftp:openssh-client rsync:rsync
	CGO_ENABLED=0 $(GO) test -tags interop -timeout 30m -run '^$$' -bench Ship -benchtime 3x $(GOTESTFLAGS) \
		./scripts/interop/sftp

.PHONY: bench-mounts
bench-mounts: ## the lag of a standby on NFS and Samba, compared with a plain append; needs root; 14 minutes
	CGO_ENABLED=0 $(GOTEST) -tags interop -timeout 60m -run '^$$' -bench . -benchtime 1x $(GOTESTFLAGS) $(MOUNTS)

.PHONY: bench-sites
bench-sites: build ## the processor time, memory and inotify instances of 10 and of 50 idle sites; 5 minutes
	python3 scripts/bench/sites.py bin/zodbrepl

.PHONY: gobench
gobench: ## Go's benchmarks of scanning, hashes, codecs, index, replay, in the form that benchstat reads
	CGO_ENABLED=0 $(GO) test -run '^$$' -bench . -count 6 $(GOTESTFLAGS) ./filestorage ./incremental/... \
		./restore/...

.PHONY: fixtures
fixtures: ## write fixtures/data again, with the real ZODB
	scripts/venv.sh .venv
	.venv/bin/python fixtures/make.py

.PHONY: clean
clean: ## remove the built files and the bench's data, but not the venvs
	rm -rf bin dist bench-data
