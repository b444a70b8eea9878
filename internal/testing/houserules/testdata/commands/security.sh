{{$page := "docs/operations/security.md"}}
{{doc $page "keygen"}}
ip address add 10.1.0.1 dev lo
ip address add 10.3.0.1 dev lo
copycat serve -dir berlin -host 10.1.0.1 -dc berlin -profile wan -cluster-key-file cluster.key -bootstrap &
await copycat status berlin
{{doc "docs/operations/deploy.md" "-dc lisbon -profile wan"}} &
await copycat wait lib/copycat

{{doc $page "berlin=10.1.0.1"}}
copycat serve -dir certified -host 10.1.0.1 -port 0 -gossip-port 0 -tls-dir certs/berlin -cluster-key-file cluster.key -bootstrap &
await copycat wait certified
{{doc $page "-renew certs berlin"}}
{{doc $page "-add-ca"}}
{{doc $page "-renew -days"}}
{{doc $page "-drop-ca"}}

cd tmp
{{doc "docs/operations/kubernetes.md" "copycat keygen"}}
