# online
ln -s "$ROOT" copycat
mkdir app && cd app
go mod init example.com/app
cp "$ROOT/examples/hello/main.go" .
{{doc "README.md" "go mod edit"}}
{{doc "README.md" "go mod tidy"}}
go vet .

{{doc "docs/reference/cli.md" "go mod edit"}}
{{doc "docs/reference/cli.md" "go mod tidy"}}
{{doc "docs/reference/cli.md" "go build"}}
./copycat version

{{doc "docs/operations/troubleshooting.md" "go-metrics"}}
go mod tidy
go vet .
