package archiving

import (
	"context"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/node/rpc"
	"github.com/copycat-replication/copycat/internal/sys/wakeup"
)

// A Compact must drop log that an archive still pins. A working archiver is asked for early rounds, so that it loses
// nothing, and one that retries after a failure is waited for. Without either, the pin goes: no moment is being
// archived anyway, and the next archiver writes a new base.

const (
	// HurriedInterval is the shortest time between two rounds that a Compact causes.
	HurriedInterval = time.Second
	// releaseAfter is how long after an archiver's last poll its pins yield to a Compact. A takeover needs less.
	releaseAfter = 10 * time.Second
)

// Hurry moves the pins of a group's log on, or releases them. The caller repeats it while it waits for them.
func (s *Service) Hurry(ctx context.Context, g id.Group) {
	for _, w := range s.workersToHurry(g) {
		if hasStopped := s.hurry(ctx, w); hasStopped { // its resignation has not arrived, or its process is another one
			s.mu.Lock()
			if w.archive.worker == w.name {
				w.archive.worker = ""
			}
			s.mu.Unlock()
		}
	}
}

// worker is the established archiver of an archive.
type worker struct {
	archive *archive
	node    id.Node
	name    string
}

// workersToHurry returns the archivers that pin a group's log and were not asked lately. It releases the pins that have none.
func (s *Service) workersToHurry(g id.Group) (workers []worker) {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now()
	for _, a := range s.archives {
		if a.pins[g] == 0 {
			continue
		}
		node, _ := s.Peers.Known(a.node)
		isWorking := a.worker != "" && node.Alive && !a.isSilent(now)
		isRetrying := a.failure != "" && !a.isSilent(now)
		switch {
		case !isWorking && !isRetrying && now.Sub(a.worked) >= releaseAfter:
			s.Log.Info("no archiver works, so a Compact drops log that is not archived; the structure will be archived in full again", "structure", g.Structure.String())
			delete(a.pins, g)
			_, _ = s.pinLocked(g) // a replica that is gone has no pin
		case isWorking && now.Sub(a.hurried) >= HurriedInterval:
			a.hurried = now
			workers = append(workers, worker{a, a.node, a.worker})
		}
	}
	return workers
}

// hurry asks an archiver for a round, and reports whether its node says that it does not work.
func (s *Service) hurry(ctx context.Context, w worker) (hasStopped bool) {
	if w.node == s.Peers.Self {
		return len(s.serveHurry(w.name)) > 0
	}
	ctx, cancel := context.WithTimeout(ctx, pollTimeout)
	defer cancel()
	refusal, err := s.Transport.Call(ctx, w.node, rpc.MethodArchiveHurry, []byte(w.name))
	return err == nil && len(refusal) > 0
}

// serveHurry wakes a candidate, or refuses if that does not work.
func (s *Service) serveHurry(name string) (refusal []byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for c := range s.candidates {
		if c.name == name && c.standingLocked().Rank == established {
			wakeup.Send(c.hurried)
			return nil
		}
	}
	return []byte(refused + "that archiver does not work")
}

// Hurried receives a value when a Compact waits for the next round.
func (c *Candidate) Hurried() <-chan struct{} { return c.hurried }
