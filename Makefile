VERSION := $(shell sed -n 's/^const Number = "\(.*\)"$$/\1/p' internal/version/version.go)

# The first run compiles GoReleaser. To use an installed one: make dist GORELEASER=goreleaser
GORELEASER ?= go run github.com/goreleaser/goreleaser/v2@v2.11.2
BENCH ?= .

.PHONY: help test lint check bench dist

help: ## list the targets
	@awk -F ':.*## ' '/^[a-z]+:.*## / { printf "make %-6s %s\n", $$1, $$2 }' Makefile

test: ## run the tests that need only Go
	go test ./...

lint: ## check formatting and module files, and run vet, staticcheck and actionlint
	.ci/run lint

check: lint test ## the gate before a commit: lint and test

bench: ## run the library's benchmarks; BENCH=Append selects some
	go test ./bench -run '^$$' -bench '$(BENCH)' -benchmem -timeout 0

dist: ## build static archives of logtool for Linux, macOS and Windows, with checksums, in dist/
	VERSION=$(VERSION) $(GORELEASER) release --snapshot --clean
