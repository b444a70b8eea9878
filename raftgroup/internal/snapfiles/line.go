package snapfiles

import (
	"sync"
	"time"

	"github.com/copycat-replication/copycat/raftgroup/internal/lazymap"
)

const (
	// maxMakes is how many snapshots a node makes side by side before its leaders put others off.
	maxMakes = 16
	// makeStall is for how long one counts of which nothing is written: it may hang.
	makeStall = 2 * time.Minute
	// askTime is how long those that were asked for count before they are begun: they may be made elsewhere.
	askTime = 2 * time.Second
)

// makes counts the snapshots that are being made on a node, or about to be. Structures with the same load
// are due at the same time. All would share Config.SnapshotBandwidth, and hold their bytes and their
// consumers until the last one is done.
type makes struct {
	mu      sync.Mutex
	writing map[*pacedSnapshotWriter]time.Time // and when each has last written
	asked   int                                // by leaders here since askedAt, and not begun
	askedAt time.Time
}

func (m *makes) isFull(now time.Time) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	n := 0
	for _, at := range m.writing {
		if now.Sub(at) < makeStall {
			n++
		}
	}
	if now.Sub(m.askedAt) < askTime {
		n += m.asked
	}
	return n >= maxMakes
}

func (m *makes) ask(now time.Time) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.asked == 0 || now.Sub(m.askedAt) >= askTime {
		m.asked, m.askedAt = 0, now
	}
	m.asked++
}

func (m *makes) begin(w *pacedSnapshotWriter, now time.Time) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.asked = max(m.asked-1, 0)
	lazymap.Put(&m.writing, w, now)
}

func (m *makes) moved(w *pacedSnapshotWriter, now time.Time) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if _, begun := m.writing[w]; begun { // or else a writer was kept beyond its time
		m.writing[w] = now
	}
}

func (m *makes) end(w *pacedSnapshotWriter) {
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.writing, w)
}
