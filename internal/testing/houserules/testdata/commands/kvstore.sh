{{$page := "examples/kvstore/README.md"}}
in_clone {{doc $page "go run ./examples/kvstore"}}
in_clone {{doc $page "go install"}}

{{doc $page "kvstore setup"}} &
await {{doc $page "set pets cat"}}
{{doc $page "set pets mouse"}}
{{doc $page "get pets cat"}} | grep lives
{{doc $page "watch pets"}} >watched &
watched() { kvstore set pets moth 1 && grep moth watched; }
await watched
{{doc $page "del pets"}}
{{doc $page "status pets"}}
{{doc $page "add-shard"}}
{{doc $page "leave pets"}}
{{doc $page "clean pets"}}
{{doc $page "test leaderFailure"}}
{{doc $page "test replicationTest"}}

{{doc $page "serve -dir a"}}
{{doc $page "serve -dir b"}}
{{doc $page "serve -dir c"}}
for port in 8001 8002 8003; do await curl -fsS localhost:$port/v1/health; done
{{doc $page "curl -X PUT"}} --fail
{{doc $page "curl localhost:8002"}} --fail | grep lives
{{doc $page "curl -N"}} >events &
streamed() { curl -fsS -X PUT -d 1 localhost:8001/v1/keys/cats/felix && grep felix events; }
await streamed
{{doc $page "/v1/batch"}} --fail
