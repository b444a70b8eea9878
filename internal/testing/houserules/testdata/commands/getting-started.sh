{{$page := "docs/guide/getting-started.md"}}
{{/* module.sh builds the page's program in an empty module. This script has no network, so it builds the same text in the clone. */}}
program_of {{$page}} >main.go
in_clone go build -o "$top/ticks" "$top/main.go"

# count NODE NAME: prints the count of NAME that NODE has printed last, or 0.
count() { sed -n "s/^$1 sees .*[[ ]$2:\([0-9]*\).*/\1/p" out | tail -n 1 | grep . || echo 0; }
# exceeds NODE NAME NUMBER: succeeds if that count is above NUMBER.
exceeds() { test "$(count "$1" "$2")" -gt "$3"; }

run_solo() {
	{{doc $page "-name solo"}} >out &
	await exceeds solo solo 1
	kill $! && wait $! || true
}
run_solo
test "$(head -n 1 out)" = 'solo sees map[solo:1]'
before=$(count solo solo)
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
for node in a b c; do await exceeds $node $node 0; done

{{doc $page "kill -9"}}
wait $a || true
await exceeds b c $(($(count c c) + 3))
await exceeds c b $(($(count b b) + 3))

before=$(count b a)
start_a >>out
await exceeds a b "$(count b b)"
await exceeds b a "$before"
{{doc $page "kill $a"}}
unset COPYCAT_PEERS COPYCAT_BOOTSTRAP_EXPECT

keygen='{{doc $page "keygen"}}'
eval "${keygen/..\/copycat/$ROOT}"
first='{{doc $page "-name one"}}'
for i in 1 2 3; do
	ip address add 10.0.0.$i dev lo
	${first/one -host 10.0.0.1/m$i -dir m$i -host 10.0.0.$i} >>out &
done
for node in m1 m2 m3; do await exceeds $node m1 0; done
