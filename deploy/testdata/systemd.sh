copycat keygen cluster.key
for i in 1 2 3; do
	machine m$i 10.$i.0.1
	mkdir volumes/etc$i
	cp cluster.key volumes/etc$i
	sed "s/^host: .*/host: 10.$i.0.1/" "$DEPLOY/systemd/copycat.yaml" >volumes/etc$i/copycat.yaml
done
# Only the first machine switches the metrics on.
sed -i 's/^#http:/http:/' volumes/etc1/copycat.yaml
start() {
	on m$1 "etc$1:/etc/copycat:ro data$1:/var/lib/copycat" {{field "systemd/copycat.service" "ExecStart="}} 2> >(tee -a log$1 >&2) &
}
# The service may write only to its own directory.
backup() {
	on m1 "data1:/var/lib/copycat:ro backups:/var/lib/{{field "systemd/copycat-backup.service" "StateDirectory="}}" \
		{{field "systemd/copycat-backup.service" "ExecStart="}}
}
metrics() { on m1 "" curl -fsS 127.0.0.1:8080/metrics; }

start 1
MAINPID=$!
start 2
start 3
await has_metric 'copycat_nodes_alive 3' metrics
await copycat wait volumes/data1
await copycat wait volumes/data2
if on m2 "" curl -s 127.0.0.1:8080/; then exit 1; fi

{{/* The shell's kill stands in for /bin/kill, which not every test machine has. */}}
{{field "systemd/copycat.service" "ExecReload=/bin/"}}
await grep -q 'SIGHUP: the key and certificate files are in use' log1

mkdir volumes/backups
touch volumes/backups/{copycat-2020010{1..8}T000000Z.backup,copycat-20200109T000000Z.backup.1.partial,notes}
has_metric 'copycat_backup_last_success_timestamp_seconds 0' metrics
backup
files=(volumes/backups/*)
[ "${#files[@]} ${files[0]##*/} ${files[7]##*/}" = "8 copycat-20200103T000000Z.backup notes" ]
copycat restore -verify "${files[6]}"
recorded=$(metrics | grep '^copycat_backup_last_success_timestamp_seconds [1-9]')

# A failed backup deletes no old one, and the metric survives a restart.
stop $MAINPID
touch volumes/backups/copycat-20200101T000000Z.backup
if backup; then exit 1; fi
test -e volumes/backups/copycat-20200101T000000Z.backup
start 1
MAINPID=$!
await has_metric "$recorded" metrics

# At boot, a unit that is ordered after the node starts as soon as the node's process exists.
stop $MAINPID
start 1
backup

# A backup whose name is taken, as by a run in the same second, succeeds and replaces nothing.
now=$(date +%s)
taken=()
for second in 0 1 2; do taken+=("volumes/backups/copycat-$(date -u -d "@$((now + second))" +%Y%m%dT%H%M%SZ).backup"); done
for file in "${taken[@]}"; do echo earlier >"$file"; done
backup
[ "$(cat "${taken[@]}" | xargs)" = "earlier earlier earlier" ]
