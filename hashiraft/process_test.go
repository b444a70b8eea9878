package hashiraft_test

import (
	"bufio"
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/hashiraft"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/modelrig"
	"github.com/copycat-replication/copycat/internal/testing/testenv"
)

const childDir, childPeers = "HASHIRAFT_CHILD_DIR", "HASHIRAFT_CHILD_PEERS"

func TestMain(m *testing.M) {
	if dir := os.Getenv(childDir); dir != "" {
		serve(dir, strings.Fields(os.Getenv(childPeers)))
		return
	}
	os.Exit(testenv.Run(m))
}

// serve runs a node. It prints its address, and then answers each line of its input with one line.
func serve(dir string, peers []string) {
	ctx, id, fsm := context.Background(), copycat.NamedID("ledger"), newLedger()
	cc, err := copycat.NewCopyCat(&copycat.Config{CopyCatDataDir: dir, Hostname: "127.0.0.1", PeersToContact: peers, Profile: copycat.Local, SnapshotEntries: 100})
	check(err)
	defer cc.Shutdown()
	fmt.Println(cc.Status().GossipAddress)
	var group *hashiraft.Group
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		answer := "ok"
		switch verb, argument, _ := strings.Cut(lines.Text(), " "); verb {
		case "import", "stall": // the latter answers when half of the snapshot is read, and stops there
			store, err := raft.NewFileSnapshotStore(argument, 1, io.Discard)
			check(err)
			all, err := store.List()
			check(err)
			meta, state, err := store.Open(all[0].ID)
			check(err)
			var from io.Reader = state
			if verb == "stall" {
				from = io.MultiReader(io.LimitReader(state, meta.Size/2), stall{})
			}
			check(hashiraft.ImportSnapshot(ctx, cc, id, meta, from))
		case "open":
			group, err = hashiraft.Open(ctx, cc, id, batchingLedger{fsm}, hashiraft.RequireImport())
			check(err)
		case "wait":
			check(cc.WaitHealthy(ctx))
		case "apply":
			if err := group.Apply([]byte(argument), time.Minute).Error(); err != nil {
				answer = "failed"
			}
		case "read":
			check(group.Barrier(0).Error())
			answer = fmt.Sprintf("%x %s", sha256.Sum256([]byte(fsm.values()["large"])), fsm.values()["list"])
		}
		fmt.Println(answer)
	}
}

type stall struct{}

func (stall) Read([]byte) (int, error) {
	fmt.Println("ok")
	return os.Stdin.Read(make([]byte, 1))
}

type process struct {
	cmd     *exec.Cmd
	in      io.Writer
	out     *bufio.Reader
	address string
}

func startProcess(ctx context.Context, t *testing.T, dir string, peers ...string) *process {
	p := &process{cmd: exec.CommandContext(ctx, os.Args[0])}
	p.cmd.Env, p.cmd.Stderr = append(os.Environ(), childDir+"="+dir, childPeers+"="+strings.Join(peers, " ")), t.Output()
	p.in, p.out = modelrig.Must(p.cmd.StdinPipe())(t), bufio.NewReader(modelrig.Must(p.cmd.StdoutPipe())(t))
	modelrig.Is(t, p.cmd.Start(), nil)
	t.Cleanup(p.kill)
	p.address = strings.TrimSpace(modelrig.Must(p.out.ReadString('\n'))(t))
	return p
}

// ask returns "" if the process has died.
func (p *process) ask(line string) string {
	if _, err := fmt.Fprintln(p.in, line); err != nil {
		return ""
	}
	answer, _ := p.out.ReadString('\n')
	return strings.TrimSpace(answer)
}

func (p *process) kill() {
	_ = p.cmd.Process.Kill() // it may have been killed before
	_ = p.cmd.Wait()
}

// The importer of a snapshot that exceeds the limit of a base is killed halfway. After the second attempt,
// each node is killed in turn while all write.
func TestKilledProcesses(t *testing.T) {
	long.Only(t)
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	large, snapshotDir := strings.Repeat("0123456789", 4<<20), t.TempDir()
	old, err := bootstrap(newLedger(), raft.NewInmemStore(), modelrig.Must(raft.NewFileSnapshotStore(snapshotDir, 1, io.Discard))(t))
	modelrig.Is(t, err, nil)
	for _, step := range []func() raft.Future{
		func() raft.Future { return old.Apply([]byte("large="+large), 0) }, func() raft.Future { return old.Snapshot() }, old.Shutdown,
	} {
		modelrig.Is(t, step().Error(), nil)
	}

	dirs := []string{t.TempDir(), t.TempDir(), t.TempDir()}
	nodes := []*process{startProcess(ctx, t, dirs[0])}
	for _, dir := range dirs[1:] {
		nodes = append(nodes, startProcess(ctx, t, dir, nodes[0].address))
	}
	do := func(i int, lines ...string) {
		t.Helper()
		for _, line := range lines {
			modelrig.Equal(t, nodes[i].ask(line), "ok")
		}
	}
	restart := func(i int) { nodes[i] = startProcess(ctx, t, dirs[i], nodes[(i+1)%3].address) }
	do(0, "wait", "stall "+snapshotDir)
	nodes[0].kill()
	restart(0)
	do(0, "import "+snapshotDir)
	for i := range nodes {
		do(i, "open")
	}

	var acknowledged sync.Map
	var sent atomic.Int64
	for victim := range nodes {
		for i := range nodes {
			do(i, "wait")
		}
		var writers sync.WaitGroup
		for i, p := range nodes {
			writers.Go(func() {
				for n := range 100 {
					word := fmt.Sprint(sent.Add(1))
					if i == victim && n == 30 {
						writers.Go(func() { _ = p.cmd.Process.Kill() }) // the restart fails if it lives on
					}
					if p.ask("apply list="+word+",") == "ok" {
						acknowledged.Store(word, true)
					} else if i != victim {
						t.Errorf("node %d failed to apply %s", i, word)
					}
				}
			})
		}
		writers.Wait()
		nodes[victim].kill()
		restart(victim)
		do(victim, "open")
	}

	state := nodes[0].ask("read")
	for _, p := range nodes[1:] {
		modelrig.Equal(t, p.ask("read"), state)
	}
	digest, list, _ := strings.Cut(state, " ")
	modelrig.Equal(t, digest, fmt.Sprintf("%x", sha256.Sum256([]byte(large))))
	applied := map[string]int{}
	for word := range strings.SplitSeq(list, ",") {
		applied[word]++
		modelrig.Equal(t, applied[word], 1)
	}
	for word := range acknowledged.Range {
		modelrig.Equal(t, applied[word.(string)], 1)
	}
}
