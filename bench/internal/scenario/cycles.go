package scenario

import (
	"errors"
	"fmt"
	"slices"

	"github.com/copycat-replication/copycat/bench/internal/remote"
)

// nearEnd is the share of a cycle after which the distant site's log is near its longest. Earlier transfers
// have ended by then, and the next one has not begun, so the counted cycle also begins and ends there.
const nearEnd = 0.9

var (
	errFellBehind    = errors.New("a follower fell behind; lower -ops")
	errLeaderChanged = errors.New("the leader changed during the count, so changes were sent again; lower -ops")
)

// reading is the state of a cluster at one moment of a steady load.
type reading struct {
	nodes   []remote.Progress
	crossed uint64 // bytes between data centers so far
}

// history has the readings of a load, oldest first.
type history struct {
	writer int // the node that proposes
	// minCycle is the least length of a cycle, in changes. Closer snapshots are those of competing producers.
	minCycle uint64
	readings []reading
}

// cycle is the stretch of a history between two snapshots that a distant site takes, shifted by nearEnd.
type cycle struct {
	distant   int    // the node with the fewest snapshots
	changes   uint64 // between those snapshots
	log       uint64 // changes after the distant node's snapshot, at the end
	delivered uint64 // changes, summed over the receiving sites
	crossed   uint64
}

// snapshotsOf lists the snapshots that a node has held. Of those within minCycle, it keeps the last.
func (h *history) snapshotsOf(node int) (all []uint64) {
	var last uint64
	for _, r := range h.readings {
		s := r.nodes[node].Snapshot
		switch {
		case s <= last:
			continue
		case last > 0 && s-last < h.minCycle:
			all[len(all)-1] = s
		default:
			all = append(all, s)
		}
		last = s
	}
	return all
}

// distant is the follower with the fewest snapshots, and the last of them in a tie. Another one may be the producer.
func (h *history) distant() (node int, snapshots []uint64) {
	node = -1
	for i := range h.readings[0].nodes {
		if own := h.snapshotsOf(i); i != h.writer && (node < 0 || len(own) <= len(snapshots)) {
			node, snapshots = i, own
		}
	}
	return node, snapshots
}

// lastCycle returns the cycle that ends with the newest reading, or nil if the load must go on. Its bytes include one
// snapshot for each site that takes one, and never the first copy.
func (h *history) lastCycle() (*cycle, error) {
	end := h.readings[len(h.readings)-1]
	if err := end.checkNoneSkipped(); err != nil {
		return nil, err
	}
	distant, snapshots := h.distant()
	if len(snapshots) < 2 {
		return nil, nil
	}
	previous, newest := snapshots[len(snapshots)-2], snapshots[len(snapshots)-1]
	length, applied := newest-previous, end.nodes[distant].Applied
	if applied < newest+uint64(nearEnd*float64(length)) {
		return nil, nil
	}
	if applied > newest+length {
		return nil, fmt.Errorf("%w: the snapshot of %d changes took longer than a cycle to reach node %d", errFellBehind, newest, distant+1)
	}
	first := slices.IndexFunc(h.readings, func(r reading) bool { return r.nodes[distant].Applied >= applied-length })
	begin := h.readings[first]
	errs := []error{begin.checkHeld(previous, length), end.checkHeld(newest, length)}
	if at := slices.IndexFunc(h.readings[first:], func(r reading) bool { return r.lag() > length/4 }); at >= 0 {
		errs = append(errs, fmt.Errorf("%w: it lacked %d changes, in a cycle of %d", errFellBehind, h.readings[first+at].lag(), length))
	}
	lostLead := func(r reading) bool {
		return !r.nodes[h.writer].Leads || r.nodes[h.writer].Term != begin.nodes[h.writer].Term
	}
	if slices.ContainsFunc(h.readings[first:], lostLead) {
		errs = append(errs, errLeaderChanged)
	}
	if err := errors.Join(errs...); err != nil {
		return nil, err
	}
	c := &cycle{distant: distant, changes: length, log: applied - newest, crossed: end.crossed - begin.crossed}
	for i := range end.nodes {
		if i != h.writer {
			c.delivered += end.nodes[i].Applied - begin.nodes[i].Applied
		}
	}
	return c, nil
}

// lag is how many changes the slowest node is behind the fastest.
func (r reading) lag() uint64 {
	least, most := r.nodes[0].Applied, r.nodes[0].Applied
	for _, n := range r.nodes {
		least, most = min(least, n.Applied), max(most, n.Applied)
	}
	return most - least
}

func (r reading) checkNoneSkipped() error {
	for i, n := range r.nodes {
		if n.Skipped > 0 {
			return fmt.Errorf("%w: node %d got %d changes within a snapshot", errFellBehind, i+1, n.Skipped)
		}
	}
	return nil
}

// checkHeld returns an error if a node still waits for a snapshot, whose transfer would then count only in part.
// Nodes that make their own snapshots do so at different changes, so one within half a cycle will do.
func (r reading) checkHeld(snapshot, cycleLength uint64) error {
	for i, n := range r.nodes {
		if n.Snapshot == 0 || n.Snapshot+cycleLength/2 < snapshot {
			return fmt.Errorf("%w: node %d lacked the snapshot of %d changes for most of a cycle", errFellBehind, i+1, snapshot)
		}
	}
	return nil
}
