package hosttest_test

import (
	"bytes"
	"cmp"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/rig"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/wal"
)

// slowLine is what all nodes share to one of them: so many bytes in a second, and a queue in
// front of it that takes no more than so many.
type slowLine struct {
	to          id.Node
	rate, limit int
	loses       int                // one of so many messages; 0: none
	meanwhile   func(*rig.Cluster) // is called when a member begins to catch up
	disk        int                // what its log takes in a second; 0: no bound
	groups      int                // that catch up; 0: four
	tune        func(*raftgroup.Config)

	mu       sync.Mutex
	free     time.Time // when all that waits is through
	waiting  int       // bytes
	patient  int       // those of them that can wait
	sent     int       // bytes
	messages int
	asked    int // for room, in vain
	refused  int // messages
	streams  int // of snapshots, on the same link
}

// carried is how many bytes have crossed. More may be on their way.
func (l *slowLine) carried() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.sent
}

// hold makes the line carry nothing new for a while, and waits that long.
func (l *slowLine) hold(d time.Duration) {
	l.mu.Lock()
	l.free = time.Now().Add(d)
	l.mu.Unlock()
	time.Sleep(d)
}

// takes is how long so many bytes take that share the link with so many others.
func (l *slowLine) takes(size, others int) time.Duration {
	return time.Duration(size*(1+others))*time.Second/time.Duration(l.rate) + time.Nanosecond
}

// slowLineNet is a node's network with that line.
type slowLineNet struct {
	api.Network
	line *slowLine
}

func (l *slowLine) isFullLocked(size int, patient bool) bool {
	return l.waiting > 0 && l.waiting+size > l.limit || patient && l.patient >= l.limit/8
}

func (n slowLineNet) HasRoom(to id.Node, _ id.Group, size int, patient bool) bool {
	n.line.mu.Lock()
	defer n.line.mu.Unlock()
	if to != n.line.to || !n.line.isFullLocked(size, patient) {
		return true
	}
	n.line.asked++
	return false
}

func (n slowLineNet) Send(to id.Node, m api.Message) error {
	l := n.line
	l.mu.Lock()
	other := to != l.to // a test may set it while nodes run
	l.mu.Unlock()
	if other || m.Urgent {
		return n.Network.Send(to, m)
	}
	size := len(m.Payload)
	for _, p := range m.Parts {
		size += len(p)
	}
	patient := 0
	if m.Patient {
		patient = size
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.isFullLocked(size, m.Patient) {
		l.refused++
		return api.ErrBusy
	}
	l.waiting, l.patient = l.waiting+size, l.patient+patient
	if now := time.Now(); l.free.Before(now) {
		l.free = now
	}
	l.free = l.free.Add(l.takes(size, l.streams))
	time.AfterFunc(time.Until(l.free), func() {
		l.mu.Lock()
		l.waiting, l.patient = l.waiting-size, l.patient-patient
		l.sent += size
		l.messages++
		lost := l.loses > 0 && l.messages%l.loses == 0
		l.mu.Unlock()
		if !lost {
			_ = n.Network.Send(to, m)
		}
	})
	return nil
}

// pacedLog is the log store of a node whose disk takes so many bytes in a second.
type pacedLog struct {
	api.LogStore
	rate int
	sync time.Duration // what each write takes besides
	mu   sync.Mutex
	free time.Time
}

func (l *pacedLog) Submit(updates []wal.Update, done func(error)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if now := time.Now(); l.free.Before(now) {
		l.free = now
	}
	l.free = l.free.Add(max(l.sync, time.Nanosecond))
	for _, u := range updates {
		for _, e := range u.Entries {
			l.free = l.free.Add(time.Duration(len(e.GetData())) * time.Second / time.Duration(l.rate))
		}
	}
	time.AfterFunc(time.Until(l.free), func() { l.LogStore.Submit(updates, done) })
}

// catchUp has a member of several groups come back behind a slow line, and tells how long it
// takes to get the bytes that it lacks.
func (l *slowLine) catchUp(t *testing.T, lacks int) time.Duration {
	const size = 128 << 10
	groups := cmp.Or(l.groups, 4)
	c := rig.New(t, 3, 1)
	c.Net.KeepOrder()
	behind := c.Nodes[2]
	l.to = behind.ID
	c.Tune = func(cfg *raftgroup.Config) {
		cfg.Network = slowLineNet{cfg.Network, l}
		if l.disk > 0 && cfg.Node == behind.ID {
			cfg.Log, cfg.MaxUnwritten = &pacedLog{LogStore: cfg.Log, rate: l.disk}, 8<<20
		}
		if l.tune != nil {
			l.tune(cfg)
		}
	}
	c.StartAll()
	var journals []*journal
	for i := range groups {
		s := rig.Structure(uint64(i + 1))
		c.Born(s, 3, api.Options{})
		journals = append(journals, subscribe(t, c.Nodes[0], api.SubscriptionConfig{Structure: s}))
	}
	time.Sleep(5 * time.Second)
	for _, n := range c.Nodes[:2] {
		c.Net.Cut(n.ID, behind.ID)
		c.Net.Cut(behind.ID, n.ID)
	}
	changes := lacks / size / groups
	for range changes {
		for _, j := range journals {
			j.sub.Propose() <- bytes.Repeat([]byte("x"), size)
		}
	}
	time.Sleep(10 * time.Second)
	l.mu.Lock()
	l.sent = 0
	l.mu.Unlock()
	c.Net.Heal()
	began := time.Now()
	if l.meanwhile != nil {
		l.meanwhile(c)
	}
	c.Wait(5*time.Minute, "the member to have everything", func() bool {
		for _, st := range behind.Host.Groups() {
			if st.Commits < uint64(changes) && st.Group.Structure != rig.Structure(100) {
				return false
			}
		}
		return true
	})
	return time.Since(began)
}

// TestSlowLinkCarriesEntriesOnce: a member of several groups comes back over a slow link. All
// leaders together have more for it than the queue in front of the link takes, and none sends
// anything twice for that: the member would wait several times as long.
func TestSlowLinkCarriesEntriesOnce(t *testing.T) {
	long.Only(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const lacks = 16 << 20
		l := &slowLine{rate: 4 << 20, limit: 4 << 20}
		took := l.catchUp(t, lacks)
		if sent := l.carried(); sent > lacks*5/4 { // until the first acknowledgement, raft repeats the first append now and then
			t.Errorf("the link carried %d bytes for %d", sent, lacks)
		}
		if ideal := lacks / time.Duration(l.rate) * time.Second; took > ideal*3/2 {
			t.Errorf("it took %s", took)
		}
	})
}

// TestSlowDiskIsSentLittleInVain: the disk of a member is slower than its link. What it has no room
// for is dropped, and sent again: that must not be most of the traffic.
func TestSlowDiskIsSentLittleInVain(t *testing.T) {
	long.Only(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const lacks = 32 << 20
		l := &slowLine{rate: 100 << 20, limit: 8 << 20, disk: 10 << 20}
		took := l.catchUp(t, lacks)
		if sent := l.carried(); sent > lacks*3/2 {
			t.Errorf("%d bytes were sent for %d", sent, lacks)
		}
		if ideal := lacks / time.Duration(l.disk) * time.Second; took > ideal*3/2 {
			t.Errorf("it took %s", took)
		}
	})
}

// TestSlowLinkThatLosesMessages: what is lost behind a full queue is sent again.
func TestSlowLinkThatLosesMessages(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		(&slowLine{rate: 4 << 20, limit: 2 << 20, loses: 10}).catchUp(t, 8<<20)
	})
}

// TestChangesPassThoseWhoCatchUp: while several groups send a member all that it lacks, a change of
// another group gets to its node soon.
func TestChangesPassThoseWhoCatchUp(t *testing.T) {
	long.Only(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		l := &slowLine{rate: 4 << 20, limit: 16 << 20}
		l.meanwhile = func(c *rig.Cluster) {
			time.Sleep(time.Second)
			s := c.Born(rig.Structure(100), 3, api.Options{})
			subscribe(t, c.Nodes[0], api.SubscriptionConfig{Structure: s}).propose("a", 1)
			c.Wait(2*time.Second, "the change", func() bool { g, _ := c.Nodes[2].Host.Group(s); return g.Status().Commits == 1 })
		}
		l.catchUp(t, 16<<20)
	})
}

// readCounter counts how often entries are read.
type readCounter struct {
	api.LogStore
	reads *atomic.Int64
}

func (l readCounter) Entries(group, lo, hi, maxBytes uint64) ([]*raftpb.Entry, error) {
	l.reads.Add(1)
	return l.LogStore.Entries(group, lo, hi, maxBytes)
}

func (l readCounter) CachedEntries(group, lo, hi, maxBytes uint64) ([]*raftpb.Entry, error) {
	l.reads.Add(1)
	return l.LogStore.CachedEntries(group, lo, hi, maxBytes)
}

// TestFullQueueIsNotReadFor: many groups have a backlog for one node, whose link carries next to nothing.
// They do not read the log with each tick to find out that its queue is full:
// the workers that read are those of all other groups.
func TestFullQueueIsNotReadFor(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const groups, ticks = 24, 50
		c := rig.New(t, 3, 1)
		var reads atomic.Int64
		l := &slowLine{to: c.Nodes[2].ID, rate: 10_000, limit: 256 << 10}
		c.Tune = func(cfg *raftgroup.Config) {
			cfg.Network, cfg.Log = slowLineNet{cfg.Network, l}, readCounter{cfg.Log, &reads}
		}
		c.StartAll()
		var journals []*journal
		for i := range uint64(groups) {
			j := subscribe(t, c.Nodes[0], api.SubscriptionConfig{Structure: c.Born(rig.Structure(i+1), 3, api.Options{})})
			journals = append(journals, j)
		}
		time.Sleep(5 * time.Second) // until every follower is streamed to
		for _, j := range journals {
			for range 3 {
				j.sub.Propose() <- bytes.Repeat([]byte("x"), 150<<10)
			}
		}
		time.Sleep(2 * time.Second) // until they are committed without the slow node
		before := reads.Load()
		time.Sleep(ticks * 100 * time.Millisecond) // virtual time: the window in which reads are counted
		l.mu.Lock()
		defer l.mu.Unlock()
		if n := reads.Load() - before; n > groups || l.asked < groups {
			t.Errorf("%d reads in %d ticks, and %d questions for room", n, ticks, l.asked)
		}
	})
}
