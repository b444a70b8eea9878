{{/* There is no ingress here, so the node only gets as far as waiting for its peers. .ci/ingress runs whole sites. */}}
copycat keygen cluster.key
{{doc "docs/operations/networks.md" "-single-port"}} &
storage=$!
waits_for_rome() { { copycat status lib/copycat 2>&1 || true; } | grep -q copycat-0.copycat.rome.example.com; }
await waits_for_rome
kill $storage
wait $storage || true
rm -r lib/copycat
{{doc "docs/operations/networks.md" "-non-voting"}} &
waits_for_peers() { { copycat status lib/copycat 2>&1 || true; } | grep -q copycat-2.example.com; }
await waits_for_peers
