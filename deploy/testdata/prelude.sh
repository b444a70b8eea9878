set -eux -o pipefail

# Private /etc, /run, /usr/local/bin and /var/lib. Names resolve only through /etc/hosts.
mkdir -p etc/copycat lib/copycat lib/copycat-backups lib/copycat-archive volumes
echo 'hosts: files' >etc/nsswitch.conf
touch etc/hosts
mount -n -t tmpfs none /run
mount -n --bind "$BIN" /usr/local/bin
mount -n --bind lib /var/lib
mount -n --bind etc /etc
ip link add lan type bridge
ip link set lan up
ip address add 10.0.0.1/8 dev lan

# machine NAME ADDRESS [ALIAS...]: connects a network namespace to the bridge.
machine() {
	ip netns add "$1"
	ip link add name "to-$1" type veth peer name eth0 netns "$1"
	ip link set dev "to-$1" master lan up
	nsenter --net="/run/netns/$1" sh -ec "ip link set lo up; ip link set eth0 up; ip address add $2/8 dev eth0"
	echo "$2 $1 ${*:3}" >>/etc/hosts
}

# on MACHINE "VOLUME:PATH[:ro]..." COMMAND...: runs a command. In the background, $! is the command's process.
on() {
	local enter=(nsenter --net="/run/netns/$1" unshare --mount bash -ec '
		for mount in $0; do
			IFS=: read -r volume path mode <<<"$mount"
			mkdir -p "volumes/$volume"
			mount -n --bind -o "${mode:-rw}" "volumes/$volume" "$path"
		done
		exec "$@"' "${@:2}")
	if [ $BASHPID = $$ ]; then "${enter[@]}"; else exec "${enter[@]}"; fi
}

# await COMMAND...: repeats a command until it succeeds.
await() {
	local deadline=$((SECONDS + 180))
	until "$@" >/dev/null 2>&1; do
		[ $SECONDS -lt $deadline ] || { "$@"; return; }
		sleep 0.2
	done
}

# has_metric LINE COMMAND...: succeeds if the command prints a metric that starts with LINE.
has_metric() { [[ $("${@:2}") == *$'\n'"$1"* ]]; }

# stop PID...: sends SIGTERM, and expects exit code 0.
stop() {
	kill "$@"
	for pid; do wait "$pid"; done
}
