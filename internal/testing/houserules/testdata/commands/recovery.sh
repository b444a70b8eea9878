{{$page := "docs/operations/recovery.md"}}
start() { copycat serve -dir "$PWD/lib/$1" -name "$1" -dc "$1" -host "${@:2}" & }
start_others() {
	start paris 127.0.0.2 -peers 127.0.0.1
	others=($!)
	start lisbon 127.0.0.3 -peers 127.0.0.1
	others+=($!)
}
start berlin 127.0.0.1
berlin=$!
start_others
await prints 1 '^the catalog .* 3/3' copycat status lib/berlin
copycat create lib/berlin map orders
copycat put lib/berlin orders tea 2
await prints 2 ' 3/3 ' copycat status lib/berlin
copycat wait lib/berlin

kill -STOP "${others[@]}"
kill -KILL "${others[@]}"
wait "${others[@]}" || true
rm -r lib/paris lib/lisbon
await prints 5 'DEAD, not seen|candidate +NO LEADER|no_quorum of the catalog, orders' {{doc $page "copycat status"}}
shown recover-status <tmp/output

kill $berlin
wait $berlin
node=$(awk '$1 == "node" { print $3 }' tmp/output)
{{/* A terminal echoes the answer to the prompt. */}}
echo "$node" | {{doc $page "-reason"}} | sed "s/($node): /&$node\n/" | shown recover

start berlin 127.0.0.1
await copycat get lib/berlin orders tea
await prints 2 . {{doc $page "copycat wait"}}
shown recover-wait <tmp/output
copycat put lib/berlin orders milk 1
start_others
await prints 1 . {{doc $page "copycat wait"}}
prints 2 ' 3/3 ' copycat status lib/berlin
test "$(copycat get lib/paris orders tea)" = 2
