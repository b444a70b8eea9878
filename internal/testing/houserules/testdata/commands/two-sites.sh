{{$page := "docs/operations/two-sites.md"}}
start_oslo() {
	{{doc $page "serve -dir a1"}}
	oslo=($!)
	{{doc $page "serve -dir a2"}}
	oslo+=($!)
	{{doc $page "serve -dir a3"}}
	oslo+=($!)
}
{{doc $page "copycat keygen"}}
{{doc $page "export COPYCAT_PEERS"}}
start_oslo
{{doc $page "serve -dir b1"}}
{{doc $page "serve -dir b2"}}
{{doc $page "serve -dir b3"}}
for node in a1 a2 a3 b1 b2 b3; do await copycat wait $node; done
{{doc $page "primary -set oslo a1"}}
{{doc $page "copycat create"}}
{{doc $page "copycat put"}}
{{doc $page "wait b1"}}
await prints 2 '^health +healthy|^standby .* lag 0' {{doc $page "copycat status"}}
sed '/^$/,$d' tmp/output | shown sites-status
{{doc $page "primary -set rome"}}
{{doc $page "primary -set oslo a1"}}

# Oslo fails as a whole. A node that outlived the first kill could still elect a leader in Rome.
kill -STOP "${oslo[@]}"
kill -KILL "${oslo[@]}"
wait "${oslo[@]}" || true
{{doc $page "promote -dry-run"}} | grep 'orders  *rebuild'
{{doc $page "promote -yes"}} | shown promote
{{doc $page "wait b1"}} | grep -x healthy
test "$({{doc $page "copycat get"}})" = 2
copycat put b2 orders milk 1

start_oslo
superseded() { copycat status a1 | grep '^unused  *superseded replicas'; }
await superseded
await {{doc $page "wait a1"}}
{{doc $page "primary -set oslo a1"}}
{{doc $page "copycat inspect"}} | grep superseded
# Two of Oslo's three nodes had a replica of the map. One of them stands in for a1.
for node in a1 a2 a3; do
	if [[ $(copycat inspect $node) =~ orders[^$'\n']*superseded ]]; then holder=$node; fi
done
mkdir rescue
ln -s "../$holder" rescue/a1
cd rescue
{{doc "docs/operations/recovery.md" "backup -superseded"}} | grep 'backed up 1 structure'
{{doc "docs/operations/recovery.md" "-as orders-lost"}}
cd ..
test "$(copycat get a1 orders-lost tea)" = 2
{{doc $page "copycat purge"}} | grep 'removed catalog'
test "$(copycat get a2 orders tea) $(copycat get a2 orders milk)" = "2 1"
