.PHONY: test test-long lint bench bench-check generate

# With -trimpath, these commands share their build cache with .ci/run.
export GOFLAGS := $(shell go env GOFLAGS) -trimpath

test:
	go test ./...

test-long:
	.ci/run all

lint:
	.ci/lint

bench:
	go run ./bench

bench-check:
	go run ./bench check

generate:
	pb/generate.sh
