{{$page := "docs/operations/archive.md"}}
{{doc $page "copycat serve"}}
node=$!
{{doc $page "copycat wait"}}
{{doc $page "copycat create"}}
{{/* A busy machine can leave a gap at the noted time, so the example may take several attempts. */}}
undo() {
	{{doc $page "alice 10"}} && sleep 5 && good=$(date +%s) &&
		{{doc $page "alice 0"}} && sleep 5 &&
		{{doc $page "copycat archive history"}} >tmp/archive &&
		{{doc $page "-as orders-before"}} >tmp/output
}
await undo
grep -v '^gap' tmp/archive | uniq -w 10 | shown archive
{{doc $page "copycat get"}} >>tmp/output
test "$(tail -n 1 tmp/output)" = 10
shown archive-restore <tmp/output
{{doc $page "-at latest"}}

{{/* The cluster is not ten minutes old, and the error says which moments there are. */}}
if copycat restore -at 10m -verify history 2>tmp/refusal; then exit 1; fi
grep -E '20[0-9-]+T[0-9:.]+Z' tmp/refusal
{{/* The undo, on this archive and for a time that it covers. */}}
undo=$(cat <<'END'
{{doc $page "-at 10m"}}
END
)
undo=${undo/10m/latest}
ln -s ../app lib/app
echo orders | eval "${undo/s3:\/\/bucket\/app/history}"
copycat keys app orders

kill $node
wait $node
copycat serve -dir app -host 127.0.0.1 &
await {{doc $page "archive -end"}}
