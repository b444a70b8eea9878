package hostenv

import (
	"log/slog"
	"sync"
	"time"

	"github.com/copycat-replication/copycat/id"
)

const (
	// warningInterval and maxWarningLines bound how often it is logged that a node's
	// messages are refused, or that a snapshot does not come from there. A node of
	// another version, or a broken one, sends some with each heartbeat of each
	// group, and of thousands of groups each tries again every other second.
	warningInterval = time.Minute
	maxWarningLines = 3 // there may be more than one reason
	// maxWarnedPeers bounds the nodes of which that is remembered.
	maxWarnedPeers = 1024
)

// peerWarnings are what was logged of other nodes' messages. It has a lock of its
// own, which is held over no call of anybody else's.
type peerWarnings struct {
	mu sync.Mutex
	of map[id.Node]*warningWindow
}

// warningWindow counts what was logged of one node since it began.
type warningWindow struct {
	began      time.Time
	lines      int
	suppressed int // since a line was last logged
}

// due reports whether a refusal is to be logged, and how many were not, since.
func (w *peerWarnings) due(node id.Node, now time.Time) (due bool, suppressed int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	x := w.of[node]
	if x == nil {
		if w.of == nil || len(w.of) >= maxWarnedPeers {
			w.of = make(map[id.Node]*warningWindow)
		}
		x = &warningWindow{began: now}
		w.of[node] = x
	}
	if now.Sub(x.began) >= warningInterval {
		x.began, x.lines = now, 0
	}
	if x.lines >= maxWarningLines {
		x.suppressed++
		return false, 0
	}
	x.lines++
	suppressed, x.suppressed = x.suppressed, 0
	return true, suppressed
}

// WarnPeer logs what is wrong with what a node sends, or does not, now and then.
func (e *Env) WarnPeer(log *slog.Logger, node id.Node, text string, args ...any) {
	due, suppressed := e.peerWarnings.due(node, e.Clock.Now())
	if !due {
		return
	}
	args = append(args, "peer", node.String())
	if suppressed > 0 {
		args = append(args, "left_out", suppressed)
	}
	log.Warn(text, args...)
}
