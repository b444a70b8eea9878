package archiving

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/copycat-replication/copycat/id"
)

// Cause says what is to blame for a failure or a notice, and so selects the remedy.
type Cause string

// The causes. A notice without one stands for the store.
const (
	CauseStore     Cause = ""
	CauseQuorum    Cause = "quorum"    // the catalog or a structure cannot be read
	CauseDirectory Cause = "directory" // the directory has lost its archive, as a bare mount point has
	CauseLoss      Cause = "loss"      // objects are gone
	CauseSplit     Cause = "split"     // the nodes find different archives under one path
	CauseRollback  Cause = "rollback"  // a structure's log does not continue the archived one
	CauseStep      Cause = "step"      // the cluster's clock has stepped
	CauseSeal      Cause = "seal"      // a step back has ended a timeline
	CauseAmbiguous Cause = "ambiguous" // several timelines could be the latest
)

// noticeLifetime is how long the nodes report an event.
const noticeLifetime = time.Hour

// notice is an event that the operator must learn of, although the archive has recovered from it. Every poll carries
// the notices of its node, so they outlast the archiver that has found them.
type notice struct {
	Text string
	Age  time.Duration // when it is sent

	at time.Time
}

// Notify makes all nodes report an event for an hour. It replaces an earlier one with the same cause.
func (s *Service) Notify(cause Cause, text string) {
	s.Log.Warn("the archive needs attention", "event", text)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.notices[cause] = notice{Text: text, at: time.Now()}
}

// Noticed reports whether this node knows of an event with that cause within the last d.
func (s *Service) Noticed(cause Cause, d time.Duration) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	n, known := s.notices[cause]
	return known && time.Since(n.at) < d
}

// currentNoticesLocked returns the notices that have not lapsed, with their ages.
func (s *Service) currentNoticesLocked() map[Cause]notice {
	current := make(map[Cause]notice)
	for cause, n := range s.notices {
		if n.Age = time.Since(n.at); n.Age < noticeLifetime {
			current[cause] = n
		}
	}
	return current
}

// learnNoticesLocked keeps the newer notice of each cause. A repetition seems newer by its time in transit, and
// must not prolong the notice.
func (s *Service) learnNoticesLocked(received map[Cause]notice) {
	for cause, n := range received {
		n.at = time.Now().Add(-max(n.Age, 0))
		own := s.notices[cause]
		repeated := n.Text == own.Text && n.at.Sub(own.at) < probeTimeout
		if n.at.After(own.at) && !repeated {
			s.notices[cause] = n
		}
	}
}

// addNoticesLocked appends the notices to a status's failure.
func (s *Service) addNoticesLocked(st *Status) {
	notices := s.currentNoticesLocked()
	for _, cause := range slices.Sorted(maps.Keys(notices)) {
		if st.Failure == "" {
			st.Cause = cause
		}
		st.Failure = strings.TrimPrefix(st.Failure+"; "+notices[cause].Text, "; ")
	}
}

// noticeSplitLocked warns if an archiver of this node and the polling one write different archives under one path.
// Then at least one of them lacks the share, and no restore from the share finds what that one writes.
func (s *Service) noticeSplitLocked(from id.Node, p poll) {
	if p.Directory == "" || p.From.Rank != established {
		return
	}
	for c := range s.candidates {
		writesThere := c.directory == p.Directory && c.standingLocked().Rank == established
		if writesThere && c.archive != p.Archive {
			nodes := []id.Node{s.Peers.Self, from}
			slices.SortFunc(nodes, id.Node.Compare) // both nodes use the same text
			text := fmt.Sprintf("nodes %s and %s have written different archives in %q, as if the share was not mounted on one", nodes[0], nodes[1], p.Directory)
			s.notices[CauseSplit] = notice{Text: text, at: time.Now()}
		}
	}
}
