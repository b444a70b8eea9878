package promotion

import (
	"context"
	"errors"

	"github.com/copycat-replication/copycat/internal/catalog"
	"github.com/copycat-replication/copycat/internal/transport"
)

// witness is a voting node's answer to a node that waits for the other site.
type witness struct {
	incarnations
	isFar bool // it is in the other site
}

// informs reports whether the answer ends the wait. That a neighbor does not wait is no evidence: it may be empty, or
// have been down since before the other site got its copies.
func (w witness) informs() bool {
	hasEvidence := w.isFar || w.Quorum || w.Informed
	return w.err == nil && hasEvidence
}

// finding is what one round of questions has shown.
type finding int

const (
	uninformed finding = iota
	informed           // the node knows whether there was a promotion
	stopped            // the machines of the other site run, and none of its nodes does; they may have been promoted before
)

func conclude(witnesses []witness) finding {
	result := stopped
	for _, w := range witnesses {
		if w.informs() {
			return informed
		}
		if w.isFar && !errors.Is(w.err, transport.ErrRefused) {
			result = uninformed
		}
	}
	return result
}

// hasEvidence returns incarnations.Informed. The evidence is that this process has seen a leader of the catalog, has
// reached the other site, or was released. It lasts as long as the process, because a site that keeps running while the
// other one is promoted cannot be told from one whose nodes restart in turn.
func (s *Service) hasEvidence() bool {
	s.noteLeader()
	return s.informed.Load() && !s.Waiting()
}

func (s *Service) noteLeader() {
	if s.informed.Load() || s.Waiting() {
		return
	}
	if g, here := s.Host.Group(catalog.ID); here && g.Status().Leader != 0 {
		s.informed.Store(true)
	}
}

// hasQuorum reports whether this node has started, and a quorum of its catalog answers.
func (s *Service) hasQuorum(ctx context.Context) bool {
	st, here := s.Host.GroupStatus(catalog.ID)
	if !here || st.Leader == 0 || s.Waiting() {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, quorumTime)
	defer cancel()
	_, err := s.Host.Tail(ctx, st.Group, 0, 0)
	return err == nil
}
