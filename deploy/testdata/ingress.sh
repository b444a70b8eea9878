# Three sites have the same pod network, and no route to one another's pods. Only TCP port 443 leads into a site.
# A site's gateway runs the ingress, and a name server that knows its pods and the public names.
sites=(oslo rome riga)
declare -A public=([oslo]=10.0.1.1 [rome]=10.0.2.1 [riga]=10.0.3.1) pid
echo root:x:0:0::/: >/etc/passwd
echo root:x:0: >/etc/group
echo 'hosts: dns' >/etc/nsswitch.conf
echo 'nameserver 10.244.0.1' >/etc/resolv.conf
trap '[ $? = 0 ] || tail -n 15 ./*.log' EXIT

site() {
	machine "$1" "${public[$1]}"
	on "$1" '' sh -ec 'ip link add pods up type bridge; ip address add 10.244.0.1/24 dev pods; echo 1 >/proc/sys/net/ipv4/ip_forward'
	on "$1" '' nft 'add table ip t; add chain ip t c { type nat hook postrouting priority 100; }; add rule ip t c oifname eth0 masquerade'
	local wildcards=() other
	for other in "${sites[@]}"; do wildcards+=("--address=/$other.example.com/${public[$other]}"); done
	touch "$1.hosts"
	on "$1" '' dnsmasq --no-daemon --user=root --group=root --no-resolv --no-hosts --local=/#/ --addn-hosts="$PWD/$1.hosts" "${wildcards[@]}" >"$1-dns.log" 2>&1 &
	pid[$1-dns]=$!
	await grep -q "read $PWD/$1.hosts" "$1-dns.log"
	ingress "$1"
}

ingress() {
	on "$1" '' env "SITE_DOMAIN=$1.example.com" haproxy -db -f "$DEPLOY/haproxy/ingress.cfg" >>"$1-ingress.log" 2>&1 &
	pid[$1-ingress]=$!
}

# record SITE NAME ADDRESS: sets a name in the site's name server.
record() {
	sed -i "/ $2\$/d" "$1.hosts"
	echo "$3 $2" >>"$1.hosts"
	kill -HUP "${pid[$1-dns]}"
}

# pod SITE NUMBER NAME: makes the network namespace SITE-NUMBER, and gives its address a name below the site's domain.
pod() {
	ip netns add "$1-$2"
	on "$1" '' sh -ec "ip link add pod$2 type veth peer name eth0 netns $1-$2; ip link set pod$2 master pods up"
	on "$1-$2" '' sh -ec "ip link set lo up; ip link set eth0 up; ip address add 10.244.0.$2/24 dev eth0; ip route add default via 10.244.0.1"
	record "$1" "$3.prod.svc.cluster.local" "10.244.0.$2"
}

# node SITE NUMBER NAME DIRECTORY FLAG...: starts a node in a new pod.
node() {
	pod "$1" "$2" "$3"
	on "$1-$2" '' copycat serve -dir "$4" -dc "$1" -profile wan -single-port -host "$3.$1.example.com" -bind 0.0.0.0 -advertise-port 443 \
		-peers copycat-0.copycat.oslo.example.com,copycat-0.copycat.rome.example.com,copycat-0.copycat.riga.example.com \
		-cluster-key-file cluster.key "${@:5}" >"$4.log" 2>&1 &
	pid[$4]=$!
}

reads() { [ "$(copycat get -timeout 60s "$1" orders tea)" = "$2" ]; }

copycat keygen cluster.key
for s in "${sites[@]}"; do site "$s"; done

# The ingress routes the names below its own domain, to its own pods, and nothing else.
# Each wrong destination has a server that would answer.
copycat certs certs web
pod rome 99 visitor
pod oslo 98 web
machine outsider 10.0.9.1
for host in oslo-98 outsider; do
	on $host '' openssl s_server -www -accept 11983 -cert certs/web/tls.crt -key certs/web/tls.key >"$host.log" 2>&1 &
	pid[$host]=$!
done
record oslo external.prod.svc.cluster.local 10.0.9.1
record oslo web.other.test 10.244.0.98
record oslo notprod.svc.cluster.local 10.244.0.98
answers() { on rome-99 '' timeout 20 openssl s_client -connect "$1" "${@:2}" </dev/null; }
is_refused() { ! answers "${public[oslo]}:443" "$@" >/dev/null 2>&1; }
await answers 10.0.9.1:11983
await answers "${public[oslo]}:443" -servername WEB.oslo.example.com
is_refused -noservername
for name in web.other.test web.prod.svc.cluster.local web.rome.example.com notoslo.example.com external.oslo.example.com absent.oslo.example.com; do
	is_refused -servername $name
done
kill "${pid[oslo-98]}" "${pid[outsider]}"

for s in "${sites[@]}"; do node "$s" 11 copycat-0.copycat "$s" -bootstrap-expect 3; done
for s in "${sites[@]}"; do await grep -q ^ready "$s.log"; done
copycat create oslo map orders
copycat put riga orders tea 1

# An application's pods come and go under names that the ingress has never seen.
for number in 21 22; do
	node oslo $number 10-244-0-$number.app app$number -non-voting
	await grep -q ^ready app$number.log
	copycat put -timeout 60s app$number orders tea $number
	reads rome $number
	await on rome-99 '' copycat status -check -cluster-key-file cluster.key 10-244-0-$number.app.oslo.example.com:443
	copycat leave -yes app$number
	wait "${pid[app$number]}"
done

# A pod that only dials out needs no name, and no route through its ingress.
pod oslo 23 unused
on oslo-23 '' copycat serve -dir outbound -dc oslo -profile wan -non-voting -cluster-key-file cluster.key \
	-peers copycat-0.copycat.oslo.example.com:443,copycat-0.copycat.rome.example.com:443 >outbound.log 2>&1 &
await grep -q '^ready.*dials-out' outbound.log
copycat put -timeout 60s outbound orders tea 23
reads rome 23
copycat nodes riga | grep -q 'dials out'

# A site is cut off, and returns.
ip link set to-rome nomaster
copycat put -timeout 60s oslo orders tea 2
ip link set to-rome master lan
reads rome 2

# A pod returns at another address, and its ingress stays as it is.
kill -KILL "${pid[riga]}"
wait "${pid[riga]}" || true
copycat put -timeout 60s rome orders tea 3
node riga 77 copycat-0.copycat riga -bootstrap-expect 3
await grep -q ^ready riga.log
reads riga 3

# An ingress restarts.
kill -KILL "${pid[oslo-ingress]}"
wait "${pid[oslo-ingress]}" || true
ingress oslo
copycat put -timeout 60s riga orders tea 4
reads oslo 4
reads outbound 4
for s in "${sites[@]}"; do await copycat status -check "$s"; done
