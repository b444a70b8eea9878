# online
ln -s "$ROOT" copycat
mkdir app && cd app
go mod init example.com/app
printf 'package app\n\nimport _ "github.com/copycat-replication/copycat/hashiraft"\n' >app.go
{{doc "docs/guide/getting-started.md" "go mod edit"}}
{{doc "docs/guide/from-hashicorp-raft.md" "go mod edit"}}
go mod tidy
go vet .
