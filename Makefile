.PHONY: test test-long lint bench bench-check generate

test:
	go test ./...

test-long:
	COPYCAT_LONG=1 go test -timeout 1h ./...

lint:
	.ci/lint

bench:
	go run ./bench

bench-check:
	go run ./bench check

generate:
	pb/generate.sh
