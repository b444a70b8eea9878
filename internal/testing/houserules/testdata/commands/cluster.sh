{{$page := "docs/operations/deploy.md"}}
{{doc $page "keygen"}}
{{doc $page "certs certs"}}
for i in 1 2 3; do ip address add 10.$i.0.1/32 dev lo; done

{{/* The other two machines run Berlin's command with their own names and addresses. */}}
berlin='{{doc $page "-name berlin"}}'
eval "$berlin"
for machine in paris=10.2.0.1 lisbon=10.3.0.1; do
	command=${berlin//berlin/${machine%=*}}
	command=${command/lib\/copycat/${machine%=*}}
	eval "${command/-host 10.1.0.1/-host ${machine#*=}}"
done
await test -e lib/copycat/node.json
{{doc $page "copycat wait"}}
prints 1 '^the catalog .* 3/3 ' copycat status lib/copycat

{{doc "docs/reference/cli.md" "mkdir"}}
ln -s "$(cat paris/status.addr 2>/dev/null || echo "$PWD/paris/status.sock")" tmp/paris/status.sock # in place of ssh
await {{doc "docs/reference/cli.md" "copycat status"}}
