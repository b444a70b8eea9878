{{$page := "docs/operations/deploy.md"}}
{{doc $page "keygen"}}
{{doc $page "serve -dir a"}}
{{doc $page "serve -dir b"}}
{{doc $page "serve -dir c"}}
await copycat wait c
copycat status a
curl -fsS http://127.0.0.1:8080 >/dev/null

{{doc "docs/reference/cli.md" "mkdir"}}
ln -s "$(cat b/status.addr 2>/dev/null || echo "$PWD/b/status.sock")" tmp/paris/status.sock # in place of ssh
await {{doc "docs/reference/cli.md" "copycat status"}}
