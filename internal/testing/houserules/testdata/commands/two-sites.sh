{{$page := "docs/operations/two-sites.md"}}
start_oslo() {
	{{doc $page "serve -dir a1"}}
	oslo=($!)
	{{doc $page "serve -dir a2"}}
	oslo+=($!)
}
{{doc $page "copycat certs"}}
start_oslo
{{doc $page "serve -dir b1"}}
{{doc $page "serve -dir b2"}}
for node in a1 a2 b1 b2; do await copycat wait $node; done
{{doc $page "primary -set oslo a1"}}
copycat create a1 map orders
copycat put a1 orders tea 2
copycat wait a1
{{doc $page "primary -set rome"}}
{{doc $page "primary -set oslo a1"}}

kill -KILL "${oslo[@]}"
wait "${oslo[@]}" || true
{{doc $page "promote -dry-run"}} | grep 'orders  *rebuild'
{{doc $page "promote -yes"}} | grep 'is rome'
{{doc $page "wait b1"}}
copycat put b2 orders milk 1

start_oslo
superseded() { copycat status a1 | grep superseded; }
await superseded
await {{doc $page "wait a1"}}
{{doc $page "primary -set oslo a1"}}
{{doc $page "copycat inspect"}} | grep superseded
{{doc $page "copycat purge"}} | grep 'removed catalog'
test "$(copycat get a2 orders tea) $(copycat get a2 orders milk)" = "2 1"
