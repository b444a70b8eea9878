.PHONY: test test-long stress lint vulncheck bench bench-check generate

# With -trimpath, these commands share their build cache with .ci/run.
export GOFLAGS := $(shell go env GOFLAGS) -trimpath

test:
	go test ./...

test-long:
	.ci/run all

# make stress SINCE=COMMIT [PKG='./wal ./structures/...'] [RUN=REGEXP] [COUNT=200] [TIME=2m] [LIST=1]
stress:
	go run ./internal/testing/stress -since '$(SINCE)' -run '$(value RUN)' $(COUNT:%=-count %) $(TIME:%=-time %) $(if $(LIST),-list) $(PKG)

lint:
	.ci/lint

govulncheck := golang.org/x/vuln/cmd/govulncheck@v1.11.0

vulncheck:
	go run $(govulncheck) ./...
	go run -C hashiraft $(govulncheck) ./...

bench:
	go run ./bench

bench-check:
	go run ./bench check

generate:
	.ci/generate
