{{$page := "README.md"}}
in_clone {{doc $page "go run ./examples/distmap"}}

{{/* The program is built into this directory instead of the clone. */}}
GOFLAGS="${GOFLAGS-} -o=$PWD/distmap" in_clone {{doc $page "go build"}}
{{doc $page "-node a"}}
first=$!
{{doc $page "-node b"}}
{{doc $page "-node c"}}
for port in 8001 8002 8003; do await curl -fsS localhost:$port/keys; done
{{doc $page "curl -X PUT"}} --fail
has() { test "$({{doc $page "consistent=true"}})" = "$1"; }
await has meow
curl -fsS localhost:8002/admin/ >/dev/null

three_voters() { test "$(copycat status distmap-b | grep -c ' 3/3 ')" = 2; }
await three_voters
kill -9 $first
await curl -fsS -X PUT -d purr localhost:8002/keys/cat
await has purr
