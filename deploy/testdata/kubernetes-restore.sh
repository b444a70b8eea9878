domain=copycat.prod.svc.cluster.local
mkdir volumes/secrets
copycat keygen volumes/secrets/cluster.key

machine old 10.0.2.1
on old "" copycat serve -dir old -host 10.0.2.1 -bootstrap -cluster-key-file volumes/secrets/cluster.key &
old=$!
await copycat create old map orders
copycat put old orders key value
copycat backup old daily.backup
stop $old
copycat restore daily.backup volumes/data-copycat-0

# In a cluster that has grown, three empty pods can start before the restored pod has an address.
for i in 1 2 3; do machine copycat-$i 10.0.1.$((i + 1)) copycat-$i.$domain $domain; done
{{pod "copycat.yaml" "copycat-1" "command"}} &
{{pod "copycat.yaml" "copycat-2" "command"}} &
{{pod "copycat.yaml" "copycat-3" "command"}} &
waits_for_restored_pod() { [[ $(copycat status "volumes/data-copycat-$1" 2>&1) == *"is starting"*"copycat-0.$domain"* ]]; }
for i in 1 2 3; do await waits_for_restored_pod $i; done

machine copycat-0 10.0.1.1 copycat-0.$domain $domain
{{pod "copycat.yaml" "copycat-0" "command"}} &
for i in 0 1 2 3; do await copycat get volumes/data-copycat-$i orders key; done
