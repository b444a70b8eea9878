{{$page := "docs/operations/backup.md"}}
in_clone go run ./internal/testing/houserules/testdata/orders "$PWD/lib/app" &
await curl -fsS http://127.0.0.1:8080/admin/readyz
{{doc "docs/operations/monitoring.md" "copycat status"}}

{{doc $page "set -o"}}
{{doc $page "| gzip"}}
{{doc $page "gunzip"}}
gunzip app.backup.gz
{{doc $page "-as name:"}}

copycat restore app.backup lib/berlin
cp -r lib/berlin tmp/rome-copy
{{doc "docs/operations/recovery.md" "rome-copy"}} </dev/null

file=app.backup
{{doc "docs/operations/kubernetes.md" "copycat restore -verify"}}
