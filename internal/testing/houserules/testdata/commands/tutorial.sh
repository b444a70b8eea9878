in_clone go build -tags service -o "$top/store" ./examples/tutorial
{{doc "docs/guide/tutorial.md" "./store"}}
await curl -f localhost:8080/admin/
prints 1 '^[0-9]+$' {{doc "docs/guide/tutorial.md" "-X PUT"}}
prints 1 '^asleep$' {{doc "docs/guide/tutorial.md" "curl localhost"}}
