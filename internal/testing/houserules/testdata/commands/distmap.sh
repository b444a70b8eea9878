{{$page := "README.md"}}
in_clone {{doc $page "go run ./examples/distmap"}}
keygen='{{doc $page "keygen"}}'
in_clone ${keygen/cluster.key/$top/cluster.key}
test -s cluster.key
{{/* The program keeps its data in the working directory, so it runs here instead of in the clone. */}}
{{/* It ends with SIGPIPE once head has exited. */}}
first_visit() { GOFLAGS="${GOFLAGS-} '-exec=env -C $PWD'" in_clone {{doc $page "examples/hello"}} | head -n 1 | cut -d ' ' -f 2; }
test "$(first_visit)" = 1
test "$(first_visit)" -gt 1

{{/* The program is built into this directory instead of the clone. */}}
GOFLAGS="${GOFLAGS-} -o=$PWD/distmap" in_clone {{doc $page "go build"}}
{{doc $page "-node a"}}
{{doc $page "-node b"}}
{{doc $page "-node c"}}
for port in 8001 8002 8003; do await curl -fsS localhost:$port/keys; done
{{doc $page "curl -X PUT"}} --fail
has() { test "$({{doc $page "consistent=true"}})" = "$1"; }
await has meow
curl -fsS localhost:8002/admin/ >/dev/null
has_row() { curl -fsS localhost:8002/admin/status.json | grep -q "\"id\":\"$(sed -n 's/.*in the row [^`]*`\([0-9A-Z]*\)`.*/\1/p' "$ROOT/README.md")\""; }
await has_row

three_voters() { test "$(copycat status distmap-b | grep -c ' 3/3 ')" = 2; }
await three_voters
{{doc $page "-node d"}}
await curl -fsS localhost:8004/keys/cat

{{/* The README goes on in the same shell, while the hashmap's processes still hold their ports. */}}
(export GOBIN=$PWD/bin && cd "$ROOT" && {{doc $page "go install"}})
PATH=$PWD/bin:$PATH
{{doc $page "copycat serve"}}
{{doc $page "copycat wait"}}
{{doc $page "copycat create"}}
{{doc $page "copycat put"}}
test "$({{doc $page "copycat get"}})" = blue
{{doc "docs/reference/cli-data.md" "copycat get"}} | grep '"revision":1,'
{{doc "docs/reference/cli-data.md" "copycat put"}}
{{doc "docs/reference/cli-data.md" "copycat compact"}}

{{/* The guide's first node needs the default ports next. */}}
{{doc $page "kill $demo"}}
wait $demo

kill -9 $a
await curl -fsS -X PUT -d purr localhost:8002/keys/cat
await has purr
