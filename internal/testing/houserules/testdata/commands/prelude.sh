set -eux -o pipefail
mkdir tmp lib shown
top=$PWD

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

# shown NAME: keeps its input, which the test compares with the golden file that a page shows under that name.
shown() { tee "$top/shown/$1"; }

# prints COUNT PATTERN COMMAND...: succeeds if so many lines of the command's output match. The output stays in tmp/output.
prints() {
	"${@:3}" >"$top/tmp/output" && test "$(grep -cE "$2" "$top/tmp/output")" = "$1"
}

# program_of PAGE: prints the Go block of a page that has only one.
program_of() { sed -n '/^```go$/,/^```$/{//!p}' "$ROOT/$1"; }
