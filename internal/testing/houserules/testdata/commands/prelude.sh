set -eux -o pipefail
mkdir tmp lib

# await COMMAND...: repeats a command until it succeeds.
await() {
	local deadline=$((SECONDS + 180))
	until "$@" >/dev/null 2>&1; do
		[ $SECONDS -lt $deadline ] || { "$@"; return; }
		sleep 0.2
	done
} 2>/dev/null

# in_clone COMMAND...: runs a command in the repository.
in_clone() { (cd "$ROOT" && "$@"); }
