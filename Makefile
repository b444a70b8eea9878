.PHONY: test test-long lint bench generate

test:
	go test ./...

test-long:
	COPYCAT_LONG=1 go test -timeout 1h ./...

lint:
	.ci/lint

bench:
	go run ./bench

generate:
	pb/generate.sh
