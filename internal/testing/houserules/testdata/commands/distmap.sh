{{$page := "docs/operations/deploy.md"}}
in_clone {{doc "README.md" "./examples/distmap"}}

in_clone {{doc $page "-node a"}} &
await curl -fsS http://127.0.0.1:8001/keys
in_clone {{doc $page "-node b"}} &
in_clone {{doc $page "-node c"}} &
await curl -fsS http://127.0.0.1:8003/keys
{{doc $page "curl -X PUT"}}
replicated() { [ "$({{doc $page "curl http"}})" = copy ]; }
await replicated
in_clone {{doc $page "cmd/copycat status"}}
