#!/usr/bin/env bash
# Builds, vets and runs each peer for some seconds: what a
# change to bench/internal, or to what that imports, may break without the main
# module's tests noticing. Fetches the peers' modules where they are not yet there.
#
# With "quick" as argument, as in CI, it only looks whether each module has all that
# it imports, and vets the smallest peer: to compile them all takes minutes.
set -euo pipefail
cd "$(dirname "$0")"
for dir in hashicorp hashiraft etcd nats dragonboat; do
	echo "$dir"
	if [ "${1:-}" != quick ]; then
		go -C "$dir" vet ./...
		go -C "$dir" test -count 1 ./...
	elif [ "$dir" = hashicorp ]; then
		go -C "$dir" vet ./...
	else
		go -C "$dir" list -deps ./... >/dev/null
	fi
done
