# Runs on a host. The input has a directory, a size, and then a program of that size.
# Each statement takes one line and ends with a separator, because the lines are joined.
read -r dir && read -r size && cd "$dir" || exit 1;
work=$(mktemp -d "$PWD/copycat-bench.XXXXXX") || exit 1;
copy=;
clean() { [ -z "$copy" ] || kill "$copy" 2>/dev/null; rm -rf "$work" || exit 1; };
trap clean EXIT;
trap "exit 1" HUP INT TERM PIPE;

# The empty lines are heartbeats. A copy that has stalled for 15 s has lost its connection.
exec 3<&0;
head -c "$size" <&3 >"$work/bench" &
copy=$! ;
have=; stalled=0;
while kill -0 "$copy" 2>/dev/null; do
	echo; sleep 1;
	had=$have; have=$(ls -ln "$work/bench");
	if [ "$have" = "$had" ]; then stalled=$((stalled + 1)); else stalled=0; fi;
	[ "$stalled" -lt 15 ] || exit 1;
done;
wait "$copy"; status=$?; copy=;
[ "$status" = 0 ] && [ $(wc -c <"$work/bench") -eq "$size" ] && chmod u+x "$work/bench" || exit 1;
[ -x "$work/bench" ] || { echo "programs cannot run in $PWD, which may be mounted noexec: choose another directory with -dir" >&2; exit 1; };

cd "$work" && COPYCAT_BENCH_NODE=agent ./bench
