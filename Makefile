.PHONY: test test-long bench generate

test:
	go test ./...

test-long:
	COPYCAT_LONG=1 go test -timeout 1h ./...

bench:
	go run ./bench

generate:
	pb/generate.sh
