{{$page := "docs/guide/getting-started.md"}}
{{/* module.sh builds the page's program in an empty module. This script has no network, so it builds the same text in the clone. */}}
program_of {{$page}} >main.go
in_clone go build -o "$top/hello" "$top/main.go"

# count NODE: prints the count that NODE has printed last, or 0.
count() { sed -n "s/^visit \([0-9]*\) $1\$/\1/p" out | tail -n 1 | grep . || echo 0; }
# exceeds NODE NUMBER: succeeds if that count is above NUMBER.
exceeds() { test "$(count "$1")" -gt "$2"; }

run_solo() {
	{{doc $page "-name solo"}} >out &
	await exceeds solo 1
	kill $! && wait $! || true
}
run_solo
test "$(head -n 1 out)" = 'visit 1 solo'
before=$(count solo)
run_solo
test "$(head -n 1 out | tr -dc 0-9)" -gt "$before"

{{doc $page "export"}}
start_a() {
	{{doc $page "-name a"}}
}
{
	start_a
	{{doc $page "-name b"}}
	{{doc $page "-name c"}}
} >>out
for node in a b c; do await exceeds $node 0; done

{{doc $page "kill -9"}}
wait $a || true
await exceeds b $(($(count c) + 3))
await exceeds c $(($(count b) + 3))

before=$(count b)
start_a >>out
await exceeds a "$before"
test -z "$(grep -v solo out | cut -d ' ' -f 2 | sort | uniq -d)"
{{doc $page "kill $a"}}
unset COPYCAT_PEERS COPYCAT_BOOTSTRAP_EXPECT

keygen='{{doc $page "keygen"}}'
eval "${keygen/..\/copycat/$ROOT}"
first='{{doc $page "-name one"}}'
for i in 1 2 3; do
	ip address add 10.0.0.$i dev lo
	${first/one -host 10.0.0.1/m$i -dir m$i -host 10.0.0.$i} >>out &
done
for node in m1 m2 m3; do await exceeds $node 0; done
