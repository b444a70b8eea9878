package whole

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
)

// recovery is how long the cluster may take, after the faults, to make progress and then to be healthy.
const recovery = 2 * time.Minute

// world is one run.
type world struct {
	*plan
	ledger
	finalization finalization

	t       *testing.T
	c       *virtual.Cluster
	log     *logBuffer
	began   time.Time
	ring    *copycat.Keyring // nil: no encryption
	keys    keyholders
	jobs    set[int] // the machines of short-lived clients
	serial  atomic.Int64
	calm    atomic.Bool // the faults are over
	ending  atomic.Bool // so are the workloads
	wiped   atomic.Bool
	doomed  atomic.Bool // the primary site is about to be lost
	loops   set[*client]
	stores  set[server]
	reports sync.Map // the kinds of violations so far
	// restored holds, by workload, what takes note of the state and then checks a later backup's restored copy.
	restored map[string]func() func(c *client, name string)
}

func run(t *testing.T, p *plan) {
	t.Log(p)
	log := new(logBuffer)
	defer log.keepIfFailed(t, p.seed)
	virtual.Run(t, virtual.Options{Nodes: p.nodes(), Configure: p.configure, Log: log, Seed: p.seed, Found: p.founding(), LevelsBehind: p.levelsBehind(), NoLogCache: p.on["no-cache"]}, func(t *testing.T, c *virtual.Cluster) {
		w := &world{plan: p, t: t, c: c, log: log, began: c.Began(), restored: map[string]func() func(*client, string){}}
		w.run()
	})
	if p.on["absence"] {
		t.Logf("%d replicas were parked, and %d of them reused", log.count("the removed replica is parked"), log.count("starts from the parked one"))
	}
}

func (w *world) run() {
	for i := range w.c.Len() {
		w.connect(i)
	}
	w.upgradeNodes()
	if w.on["encryption"] {
		var err error
		if w.ring, err = copycat.NewKeyring(1, secret(1)); err != nil {
			w.t.Fatal(err)
		}
	}
	programs, audits := map[string]func(*client){}, map[string]func(*client){}
	for _, load := range slices.Concat(workloads, costlyWorkloads) {
		if w.on[load.name] {
			programs[load.name], audits[load.name] = load.begin(w)
		}
	}
	if w.on["two-sites"] {
		w.makePrimary(0)
	}
	running := w.deploy(programs)
	if w.regions > 0 {
		ctx, cancel := context.WithCancel(w.t.Context())
		var watcher sync.WaitGroup
		watcher.Go(func() { w.watchSpread(ctx) })
		defer watcher.Wait()
		defer cancel()
	}
	time.Sleep(virtual.Between(w.rand("warm-up"), second, 8*second))
	w.disturb()
	if w.on["two-sites"] {
		running = w.failOver(running, programs)
	}
	w.awaitProgress()
	w.awaitHealth()
	w.awaitRotation()
	w.checkUpgrade()
	if w.surplus > 0 && !w.t.Failed() {
		w.scaleIn()
	}
	w.ending.Store(true)
	running.end()
	for name, audit := range audits {
		if audit != nil && !w.t.Failed() {
			audit(w.anyClient(w.rand("audit "+name), name+"-audit"))
		}
	}
	if w.regions > 0 && !w.t.Failed() {
		w.checkLists()
	}
	if w.on["settle"] && !w.t.Failed() {
		w.awaitCleanup()
	}
	var stops sync.WaitGroup
	for _, p := range w.c.Running() {
		stops.Go(func() {
			w.c.Stop(p.Index)
			if open := w.c.Disk(p.Index).OpenFiles(); len(open) > 0 {
				w.fail("open files", "%s: %v", p.Name, open)
			}
		})
	}
	stops.Wait()
}

// connect gives a machine its links to the earlier ones.
func (w *world) connect(i int) {
	for other := range i {
		w.c.Net.SetLatency(virtual.Host(i), virtual.Host(other), w.latency(i, other))
	}
}

// disturb runs the faults and the operator.
func (w *world) disturb() {
	ctx, cancel := context.WithTimeout(w.t.Context(), w.length)
	defer cancel()
	var operators sync.WaitGroup
	for _, table := range []map[string]operation{operations, regionOperations, fleetOperations} {
		for name, operation := range table {
			if w.on[name] {
				operators.Go(func() { w.operate(ctx, name, operation) })
			}
		}
	}
	faults := slices.DeleteFunc(slices.Concat(virtual.Faults, virtual.Degradations, w.nodeChanges()), func(f virtual.Fault) bool { return !w.on[f.Name] })
	context.AfterFunc(ctx, func() { w.calm.Store(true) })
	w.c.Inject(virtual.Storm{Seed: w.seed, Length: w.length, Gap: w.gap, Faults: faults, Serial: w.mode != storm})
	w.c.Within(10*time.Minute, "the operator", operators.Wait)
	for dc := 0; dc < w.dataCenters() && w.on["drain"]; dc++ { // some nodes were down at the time
		w.anyClient(w.rand("undrain"), "operator").undrain(dataCenter(dc))
	}
}

func (w *world) awaitProgress() {
	healed := time.Now()
	for ; ; time.Sleep(second) {
		var stuck []string
		for _, c := range w.loops.all() {
			if c.progressed.Load() <= healed.UnixNano() {
				stuck = append(stuck, fmt.Sprintf("%s (%v)", c.name, c.lastError()))
			}
		}
		if len(stuck) == 0 {
			return
		}
		if time.Since(healed) > recovery {
			w.fail("progress", "%v after the faults, these have none: %v", recovery, stuck)
			w.describe()
			return
		}
	}
}

func (w *world) awaitHealth() {
	ctx, cancel := context.WithTimeout(w.t.Context(), recovery+time.Minute) // the longest ReplaceAfter
	defer cancel()
	for _, p := range w.c.Running() {
		if err := p.Node.WaitHealthy(ctx); err != nil {
			w.fail("health", "%s: %v", p.Name, err)
			w.describe()
			return
		}
	}
}

// awaitRotation waits until every encrypted structure with a session has the primary key. The sessions of
// crashed processes hold a rotation up until they expire.
func (w *world) awaitRotation() {
	for began := time.Now(); w.ring != nil && !w.t.Failed(); time.Sleep(second) {
		var behind []string
		for _, p := range w.c.Running() {
			for _, s := range p.Node.Status().Structures {
				if s.Key != 0 && s.Key != w.ring.Primary() && s.Sessions > 0 && !s.Deleted {
					behind = append(behind, fmt.Sprintf("%s has %q with key %d", p.Name, s.Name, s.Key))
				}
			}
		}
		if len(behind) == 0 {
			return
		}
		if time.Since(began) > 7*time.Minute {
			w.fail("rotation", "the primary key is %d: %q", w.ring.Primary(), behind)
			w.describe()
		}
	}
}

// awaitCleanup waits until nothing is left of closed handles and deleted structures.
func (w *world) awaitCleanup() {
	for began := time.Now(); ; time.Sleep(5 * second) {
		var left []string
		for _, p := range w.c.Running() {
			status := p.Node.Status()
			for _, s := range status.Structures {
				if s.Deleted || s.Joint || s.Leader == "" || !s.Catalog && s.Sessions > 0 {
					left = append(left, fmt.Sprintf("%s has %q (deleted %v, joint %v, leader %q, %d sessions)", p.Name, s.Name, s.Deleted, s.Joint, s.Leader, s.Sessions))
				}
			}
			for _, c := range status.Conditions {
				if c.Severity == copycat.SeverityCritical {
					left = append(left, p.Name+": "+c.String())
				}
			}
			if len(status.SetAside) > 0 {
				left = append(left, fmt.Sprint(p.Name, " has quarantined ", status.SetAside))
			}
		}
		if len(left) == 0 {
			return
		}
		if time.Since(began) > 7*time.Minute {
			w.fail("cleanup", "%q", left)
			w.describe()
			return
		}
	}
}

// fail reports the first violation of each kind. The log has all.
func (w *world) fail(kind, format string, args ...any) {
	text := fmt.Sprintf(format, args...)
	w.logf("VIOLATION %s: %s", kind, text)
	if _, again := w.reports.LoadOrStore(kind, true); !again {
		w.t.Errorf("VIOLATION %s at %.3fs: %.2000s", kind, time.Since(w.began).Seconds(), text)
	}
}

func (w *world) logf(format string, args ...any) {
	_, _ = fmt.Fprintf(w.log, "%9.3fs  %s\n", time.Since(w.began).Seconds(), fmt.Sprintf(format, args...))
}

func (w *world) describe() {
	for _, p := range w.c.Running() {
		status := p.Node.Status()
		w.logf("STATUS %s is %s, with %v", p.Name, status.NodeID, status.Conditions)
		for _, s := range status.Structures {
			w.logf("STATUS %s: %+v", p.Name, s)
		}
	}
	w.logf("%s", virtual.Stacks())
}

// logBuffer holds a run's calls, faults and node logs.
type logBuffer struct {
	mu    sync.Mutex
	lines bytes.Buffer
}

func (b *logBuffer) Write(line []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.lines.Write(line)
}

func (b *logBuffer) count(text string) int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return bytes.Count(b.lines.Bytes(), []byte(text))
}

func (b *logBuffer) keepIfFailed(t *testing.T, seed uint64) {
	if !t.Failed() {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	f, err := os.CreateTemp("", fmt.Sprintf("copycat-seed-%d-*.log", seed))
	if err != nil {
		t.Errorf("the log is lost: %v", err)
		return
	}
	_, err = b.lines.WriteTo(f)
	if err := errors.Join(err, f.Close()); err != nil {
		t.Errorf("the log is incomplete: %v", err)
	}
	t.Logf("the log is in %s", f.Name())
}

// set is safe for concurrent use.
type set[T comparable] struct {
	mu      sync.Mutex
	members []T
}

// add returns what removes the member again.
func (s *set[T]) add(member T) (remove func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.members = append(s.members, member)
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.members = slices.DeleteFunc(s.members, func(m T) bool { return m == member })
	}
}

func (s *set[T]) all() []T {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.members)
}
