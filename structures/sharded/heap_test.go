package sharded

import (
	"bufio"
	"context"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"runtime"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/modelrig"
)

var heapKeys = flag.Int("sharded.keys", 20_000, "the number of keys in TestHeapPerServer")

// A child process of TestHeapPerServer finds its directory and its peer in these variables.
const dirVariable, peerVariable = "SHARDED_TEST_DIR", "SHARDED_TEST_PEER"

// TestHeapPerServer compares the live heap of three server processes with that of six. It enforces the
// target from a million keys on, where fixed costs no longer dominate.
func TestHeapPerServer(t *testing.T) {
	long.Only(t)
	if dir := os.Getenv(dirVariable); dir != "" {
		serveParent(t, dir)
		return
	}
	servers := []child{startChild(t, "")}
	measure := func(n int) (heaps []int, mean int) {
		for len(servers) < n {
			servers = append(servers, startChild(t, servers[0]("address", 0)))
		}
		for _, ask := range servers {
			ask("settle", n)
		}
		for _, ask := range servers {
			heap := modelrig.Must(strconv.Atoi(ask("heap", 0)))(t)
			heaps, mean = append(heaps, heap>>20), mean+heap/n
		}
		return heaps, mean
	}
	empty, _ := measure(3)
	servers[0]("fill", *heapKeys)
	three, before := measure(3)
	six, after := measure(6)
	ratio := float64(after) / float64(before)
	t.Logf("%d keys with 100-byte values; live heap in MiB: empty %v, three servers %v, six %v; the mean falls to %.0f %%",
		*heapKeys, empty, three, six, 100*ratio)
	if *heapKeys >= 1_000_000 && ratio > 0.65 {
		t.Error("want at most 65 %")
	}
	t.Logf("adding a shard took %s", servers[0]("grow", defaultShards+1))
	modelrig.Equal(t, servers[5]("count", 0), strconv.Itoa(*heapKeys))
}

// child has a server process run a command.
type child func(command string, n int) (answer string)

func startChild(t *testing.T, peer string) child {
	cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$")
	cmd.Env, cmd.Stderr = append(os.Environ(), dirVariable+"="+t.TempDir(), peerVariable+"="+peer), os.Stderr
	in, out := modelrig.Must(cmd.StdinPipe())(t), bufio.NewReader(modelrig.Must(cmd.StdoutPipe())(t))
	modelrig.Is(t, cmd.Start(), nil)
	t.Cleanup(func() { _ = cmd.Wait() }) // the context has killed it
	return func(command string, n int) string {
		modelrig.Must(fmt.Fprintln(in, command, n))(t)
		answer, ok := strings.CutPrefix(modelrig.Must(out.ReadString('\n'))(t), "ok")
		if !ok {
			t.Fatalf("%s: %s%s", command, answer, modelrig.Must(io.ReadAll(out))(t))
		}
		return strings.TrimSpace(answer)
	}
}

func serveParent(t *testing.T, dir string) {
	cc := modelrig.Must(copycat.NewCopyCat(&copycat.Config{CopyCatDataDir: dir, Hostname: "127.0.0.1", PeersToContact: strings.Fields(os.Getenv(peerVariable))}))(t)
	defer cc.Shutdown()
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
	defer cancel()
	s := modelrig.Must(Open[string](ctx, cc, "heap"))(t)
	c := &cluster{t: t, ctx: ctx, stores: []*Store[string]{s}}
	for {
		var command, answer string
		var n int
		if _, err := fmt.Scanln(&command, &n); err != nil {
			return
		}
		switch command {
		case "address":
			answer = cc.Status().GossipAddress
		case "fill":
			modelrig.Is(t, bulkLoad(ctx, s, n), nil)
		case "settle":
			c.settle(0, n)
			modelrig.Eventually(t, func() bool { return hosted(s) == 3*defaultShards/n })
			modelrig.Is(t, cc.WaitHealthy(ctx), nil)
			modelrig.Must(s.List(ctx, Query{}))(t) // brings the local copies up to date
		case "heap":
			var stats runtime.MemStats
			runtime.GC()
			runtime.GC() // empties sync.Pools
			runtime.ReadMemStats(&stats)
			answer = fmt.Sprint(stats.HeapAlloc)
		case "grow":
			began := time.Now()
			modelrig.Is(t, s.Grow(ctx, n), nil)
			answer = time.Since(began).Round(time.Millisecond).String()
		case "count":
			for _, h := range modelrig.Must(readHeads(ctx, s.router))(t) {
				n += int(h.Keys)
			}
			answer = fmt.Sprint(n)
		}
		fmt.Println("ok", answer)
	}
}

func bulkLoad(ctx context.Context, s *Store[string], keys int) error {
	const perBatch = 50
	var loading errgroup.Group
	loading.SetLimit(64)
	for first := 0; first < keys; first += perBatch {
		loading.Go(func() error {
			batch := s.Batch()
			for i := range min(perBatch, keys-first) {
				batch.Put(fmt.Sprintf("key/{%08d}%02d", first, i), benchValue)
			}
			return modelrig.Err(batch.Commit(ctx, WithIdempotencyKey("load")))
		})
	}
	return loading.Wait()
}
