package structures_test

import (
	"bufio"
	"encoding/hex"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"os"
	"os/exec"
	"regexp"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/long"
	rig "github.com/copycat-replication/copycat/internal/testing/modelrig"
)

// The state of the manual's example.
const sizedKeys, sizedValueBytes = 1_000_000, 84

// sizingVariable gives a child process its kind of state, its directory and its peer, one on each line.
const sizingVariable = "COPYCAT_TEST_SIZING"

// TestSizingExample plays the example of memory.md, with the limits that the page gives.
func TestSizingExample(t *testing.T) {
	long.Only(t)
	if settings := strings.Split(os.Getenv(sizingVariable), "\n"); len(settings) == 3 {
		serveSizing(t, settings[0], settings[1], settings[2])
		return
	}
	if info, ok := debug.ReadBuildInfo(); ok && slices.Contains(info.Settings, debug.BuildSetting{Key: "-race", Value: "true"}) {
		t.Skip("the race detector multiplies the memory of a process")
	}
	page := string(rig.Must(os.ReadFile("../docs/operations/memory.md"))(t))
	_, example, _ := strings.Cut(page, "a million keys of 16 bytes with values of 84 bytes")
	container, limit := numberIn(t, example, `\*\*(\d+) MiB\*\*`), numberIn(t, example, `GOMEMLIMIT=(\d+)MiB`)
	for phase, peak := range playSizing(t, "map", fmt.Sprint(limit, "MiB")) {
		if t.Logf("%s: %d MiB", phase, peak>>20); peak > container<<20 {
			t.Errorf("that exceeds the container of %d MiB", container)
		}
	}
}

// BenchmarkPeakMemory reports the peak RSS of a node with the example's data, without GOMEMLIMIT.
func BenchmarkPeakMemory(b *testing.B) {
	for kind := range sizedStates {
		b.Run(kind, func(b *testing.B) {
			for b.Loop() {
				for phase, peak := range playSizing(b, kind, "off") {
					b.ReportMetric(float64(peak)/1e6, phase+"-MB")
				}
			}
		})
	}
}

// playSizing runs three processes, and returns the peak RSS of each phase in bytes. The load is that of the two
// nodes that run throughout, while every key is written and overwritten.
func playSizing(t testing.TB, kind, memoryLimit string) map[string]int {
	writer := startSizingNode(t, kind, memoryLimit, t.TempDir(), "")
	peer, dir := writer.ask("address"), t.TempDir()
	other, subject := startSizingNode(t, kind, memoryLimit, t.TempDir(), peer), startSizingNode(t, kind, memoryLimit, dir, peer)
	for _, n := range []*sizingNode{writer, other, subject} {
		n.ask("open")
	}
	writer.ask("write")
	firstLoad := subject.peak()

	subject.kill()
	subject = startSizingNode(t, kind, memoryLimit, dir, peer)
	subject.ask("open")
	peaks := map[string]int{"restart": subject.peak()}

	// The leader may retain the log that the stopped node needs, but not as much as maxPasses write.
	const maxPasses = 8
	for passes, replaced := 2, subject.ask("replaced"); subject.ask("replaced") == replaced; passes *= 2 {
		if passes > maxPasses {
			t.Fatal("the node has caught up without a snapshot")
		}
		rig.Is(t, subject.cmd.Process.Signal(syscall.SIGSTOP), nil)
		for range passes {
			writer.ask("write")
		}
		writer.ask("snapshot")
		other.ask("snapshot")
		rig.Is(t, subject.cmd.Process.Signal(syscall.SIGCONT), nil)
		peaks["catch-up"] = subject.peak()
	}
	peaks["load"] = max(firstLoad, writer.peak(), other.peak())
	return peaks
}

// sizingNode is a child process that runs serveSizing.
type sizingNode struct {
	t   testing.TB
	cmd *exec.Cmd
	in  io.Writer
	out *bufio.Reader
}

func startSizingNode(t testing.TB, kind, memoryLimit, dir, peer string) *sizingNode {
	cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^TestSizingExample$")
	cmd.Env = append(os.Environ(), "GOGC=100", "GOMEMLIMIT="+memoryLimit, sizingVariable+"="+kind+"\n"+dir+"\n"+peer)
	cmd.Stderr, cmd.SysProcAttr = os.Stderr, &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	n := &sizingNode{t, cmd, rig.Must(cmd.StdinPipe())(t), bufio.NewReader(rig.Must(cmd.StdoutPipe())(t))}
	rig.Is(t, cmd.Start(), nil)
	t.Cleanup(n.kill)
	n.ask("address") // waits for the node to start
	return n
}

func (n *sizingNode) kill() {
	_ = n.cmd.Process.Kill() // it may have ended already
	_ = n.cmd.Wait()         // reports the signal
}

func (n *sizingNode) ask(command string) string {
	rig.Must(fmt.Fprintln(n.in, command))(n.t)
	answer, ok := strings.CutPrefix(rig.Must(n.out.ReadString('\n'))(n.t), "ok")
	if !ok {
		n.t.Fatalf("%s: %s%s", command, answer, rig.Must(io.ReadAll(n.out))(n.t))
	}
	return strings.TrimSpace(answer)
}

// peak waits until the node's copy is current, and returns the highest RSS of its process so far.
func (n *sizingNode) peak() int {
	rig.Equal(n.t, n.ask("count"), strconv.Itoa(sizedKeys))
	status := rig.Must(os.ReadFile(fmt.Sprintf("/proc/%d/status", n.cmd.Process.Pid)))(n.t)
	return numberIn(n.t, string(status), `VmHWM:\s*(\d+) kB`) << 10
}

func numberIn(t testing.TB, text, pattern string) int {
	match := regexp.MustCompile(pattern).FindStringSubmatch(text)
	if len(match) < 2 {
		t.Fatalf("no %s in %q", pattern, text)
	}
	return rig.Must(strconv.Atoi(match[1]))(t)
}

// serveSizing runs a node with the default settings, and answers each line of its input.
func serveSizing(t *testing.T, kind, dir, peer string) {
	cc := rig.Must(copycat.NewCopyCat(&copycat.Config{
		CopyCatDataDir: dir, Hostname: "127.0.0.1", PeersToContact: strings.Fields(peer), Logger: slog.New(slog.DiscardHandler),
	}))(t)
	defer cc.Shutdown()
	var state sizedState
	for commands := bufio.NewScanner(os.Stdin); commands.Scan(); {
		var answer string
		switch commands.Text() {
		case "address":
			answer = cc.Status().GossipAddress
		case "open":
			state = sizedStates[kind](t, cc)
		case "write":
			rig.Is(t, fromCallers(4, sizedBatches, func(i int) error { return state.put(sizedBatch(i)) }), nil)
		case "snapshot": // from the last pass
			rig.Eventually(t, func() bool {
				status, _ := cc.DataStructureStatus(copycat.NamedID(sizedName))
				return status.Snapshot+sizedBatches > status.Commits
			})
		case "count":
			answer = strconv.Itoa(state.count())
		case "replaced":
			var metrics strings.Builder
			rig.Is(t, cc.WriteMetrics(&metrics), nil)
			answer = strconv.Itoa(numberIn(t, metrics.String(), `\ncopycat_changes_replaced_total\S* (\d+)`))
		}
		fmt.Println("ok", answer)
	}
}

const sizedBatches = 2000

// sizedBatch returns one of the sizedBatches parts of the example's data.
func sizedBatch(number int) sizedItems {
	items, random := sizedItems{}, rand.New(rand.NewPCG(uint64(number), 0))
	for i := number; i < sizedKeys; i += sizedBatches {
		items[itemKey(i)] = hex.EncodeToString(rig.Bytes(random, sizedValueBytes/2))
	}
	return items
}
