# online
ln -s "$ROOT" copycat
mkdir hello && cd hello
program_of docs/guide/getting-started.md >main.go
{{doc "docs/guide/getting-started.md" "go mod init"}}
{{doc "docs/guide/getting-started.md" "go mod edit"}}
{{doc "docs/guide/getting-started.md" "go mod tidy"}}
{{doc "docs/guide/getting-started.md" "go build"}}
test -x hello
go vet .

{{doc "docs/reference/cli.md" "go mod edit"}}
{{doc "docs/reference/cli.md" "go mod tidy"}}
{{doc "docs/reference/cli.md" "go build"}}
./copycat version

{{doc "docs/operations/troubleshooting.md" "go-metrics"}}
go mod tidy
go vet .
