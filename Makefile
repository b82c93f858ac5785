VERSION := $(shell sed -n 's/^const Number = "\(.*\)"$$/\1/p' internal/base/version/version.go)

# The first run compiles GoReleaser. To use an installed one: make dist GORELEASER=goreleaser
GORELEASER ?= go run github.com/goreleaser/goreleaser/v2@v2.11.2
BENCH ?= .
DIST ?= dist

.PHONY: help test lint check bench packages dist release tags

help: ## list the targets
	@awk -F ':.*## ' '/^[a-z]+:.*## / { printf "make %-8s %s\n", $$1, $$2 }' Makefile

test: ## run the tests that need only Go, with the slow ones
	SEGLOG_TESTS=slow go test -vet=off ./...

lint: ## check formatting and module files, and run vet, staticcheck and actionlint
	.ci/run lint

# With the flags of lint, the tests need not compile all packages again.
check: export GOFLAGS = $(shell .ci/goflags)
check: lint test ## before a commit: lint and test

bench: ## run the library's benchmarks; BENCH=Append selects some
	go test ./bench -run '^$$' -bench '$(BENCH)' -benchmem -timeout 0

# Compiles the Java classes into $(1)/jvm. The other packages do not need Java, so they are built without it too.
compile_java = if command -v mvn >/dev/null; then mvn -B -q -f packages/jvm -Doutput="$$(cd '$(1)' && pwd)/jvm" compiler:compile; \
	else echo 'mvn is not on the PATH, so the jars are left out' >&2; fi

packages: ## build the Python wheel, the npm packages and the jars for this machine, in dist/
	rm -rf '$(DIST)/wheels' '$(DIST)/npm' '$(DIST)/jvm' '$(DIST)/maven'
	CGO_ENABLED=0 go build -ldflags='-s -w' -o '$(DIST)/logtool' ./cmd/logtool
	@$(call compile_java,$(DIST))
	go run ./packages/pack '$(DIST)' '$(DIST)/logtool'

dist: ## build archives of logtool, wheels, npm packages and jars for Linux, macOS and Windows, with checksums, in dist/
	VERSION=$(VERSION) $(GORELEASER) release --snapshot --clean
	@$(call compile_java,dist)
	go run ./packages/pack dist dist/*/logtool* >>dist/checksums.txt

release: ## commit this version as a release, record it with its fixture, and tag it
	.ci/release

tags: ## create the git tags of the releases in .ci/releases, for both modules
	.ci/tag
