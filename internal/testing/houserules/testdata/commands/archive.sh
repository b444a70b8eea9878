{{$page := "docs/operations/archive.md"}}
{{doc $page "copycat serve"}} -host 127.0.0.1 &
node=$!
await copycat create lib/app map orders
copycat put lib/app orders alice 10
archived() { copycat restore -verify -structure orders lib/archive; }
await archived
{{doc $page "copycat archive /var"}}
{{doc $page "-at latest"}}

{{/* The cluster is not ten minutes old, and the error says which moments there are. */}}
if {{doc $page "-at 10m"}} 2>tmp/refusal; then exit 1; fi
grep -E '20[0-9-]+T[0-9:.]+Z' tmp/refusal
{{/* The README's command, on this archive and for a time that it covers. */}}
readme=$(cat <<'END'
{{doc "README.md" "copycat restore"}}
END
)
readme=${readme/10m/latest}
echo orders | eval "${readme/s3:\/\/bucket\/app/lib/archive}"
copycat keys lib/app orders

kill $node
wait $node
copycat serve -dir lib/app -host 127.0.0.1 &
await {{doc $page "archive -end"}}
