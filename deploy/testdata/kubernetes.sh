domain=copycat.prod.svc.cluster.local
for i in 0 1 2; do machine copycat-$i 10.0.1.$((i + 1)) copycat-$i.$domain $domain; done
machine job 10.0.2.1
machine app 10.0.3.1
mkdir volumes/secrets
copycat keygen volumes/secrets/cluster.key
chmod 0440 volumes/secrets/*

metrics() { on "$1" "" curl -fsS 127.0.0.1:8081/metrics; }
# hides_layout POD: fails if another pod reads the status page's data or the metrics.
hides_layout() {
	for url in "$1":{8080,8081}/{status.json,metrics}; do
		if on job "" curl -fs "$url"; then return 1; fi
	done
}

{{pod "copycat.yaml" "copycat-0" "command"}} &
first=$!
{{pod "copycat.yaml" "copycat-1" "command"}} &
{{pod "copycat.yaml" "copycat-2" "command"}} &
await {{pod "copycat.yaml" "copycat-2" "liveness"}}
await has_metric 'copycat_nodes_alive 3' metrics copycat-0
await {{pod "copycat.yaml" "copycat-0" "startup"}}
await {{pod "copycat.yaml" "copycat-1" "startup"}}
await {{pod "copycat.yaml" "copycat-2" "startup"}}
await {{pod "copycat.yaml" "copycat-2" "readiness"}}
hides_layout copycat-2

# A non-voting pod joins, and answers at its address.
{{pod "app.yaml" "app" "command"}} &
app=$!
await {{pod "app.yaml" "app" "readiness"}}
hides_layout app
name=10.0.3.1:11983
status=$(on job secrets:/etc/copycat:ro copycat status -json -cluster-key-file /etc/copycat/cluster.key $name)
[[ $status == *"$name"* ]]
stop $app

# The backup uses another pod while the first is down.
stop $first
{{pod "backup.yaml" "job" "command"}}
copycat restore -verify volumes/backups-job/*.backup
metrics copycat-1 | grep '^copycat_backup_last_success_timestamp_seconds [1-9]'

# The first pod takes over from its former self after the loss of its volume, long before ReplaceAfter.
rm -r volumes/data-copycat-0
{{pod "copycat.yaml" "copycat-0" "command"}} &
await has_metric 'copycat_nodes_alive 3' metrics copycat-0
await {{pod "copycat.yaml" "copycat-0" "startup"}}
