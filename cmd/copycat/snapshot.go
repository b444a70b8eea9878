package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/copycat-replication/copycat/cmd/copycat/internal/display"
	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/control/mirror"
	"github.com/copycat-replication/copycat/internal/control/nodestatus"
	"github.com/copycat-replication/copycat/internal/sys/pace"
)

// announcePoll is the pause while the group has not yet announced a snapshot that the command has stored.
const announcePoll = 100 * time.Millisecond

func takeSnapshot(ctx context.Context, t *task) error {
	s := snapshotter{t: t}
	if err := s.parse(ctx, "STRUCTURE", "Has a subscriber produce a snapshot of all changes so far, and waits until every replica holds it.\n"+
		"For a ready-made structure that no program has open, the command loads the state and produces the snapshot itself."); err != nil {
		return err
	}
	if _, err := s.run(ctx); err != nil {
		return err
	}
	return emit(t, t.changed("snapshot"), "every replica of "+display.Name(t.name)+" holds a snapshot of all changes so far")
}

// snapshotter takes the snapshot of copycat snapshot or copycat compact.
type snapshotter struct {
	t         *task
	dropOlder bool
	wait      time.Duration
	bar       *progressBar
	deadline  time.Time
}

// parse is task.parse with the flag -wait.
func (s *snapshotter) parse(ctx context.Context, operand, text string) error {
	s.t.flags.DurationVar(&s.wait, "wait", 10*time.Minute, "give up if the replicas do not have the snapshot after this `time`")
	_, err := s.t.parse(ctx, operand, text)
	if err == nil && s.wait <= 0 {
		return usageError(s.t.flags, "-wait must be positive")
	}
	return err
}

func (s *snapshotter) run(ctx context.Context) (nodestatus.SnapshotReport, error) {
	s.bar, s.deadline = newProgressBar(s.t.flags.Output()), time.Now().Add(s.wait)
	defer s.bar.erase()
	report, err := s.ask(ctx, nil)
	if err == nil && len(unopened(report)) > 0 && slices.Contains(readyMadeKinds, s.t.structure.Kind) {
		report, err = s.produce(ctx, report)
	}
	if err == nil && report.Error != "" {
		err = errors.New(report.Error)
	}
	return report, err
}

// unopened returns the Raft groups that lack a snapshot because no program keeps a copy.
func unopened(report nodestatus.SnapshotReport) (groups []id.Structure) {
	for _, goal := range report.Goals {
		if goal.Unopened {
			groups = append(groups, goal.Structure)
		}
	}
	return groups
}

// produce stores the snapshots that the first report lacks, and waits until the replicas have them.
func (s *snapshotter) produce(ctx context.Context, first nodestatus.SnapshotReport) (nodestatus.SnapshotReport, error) {
	t := s.t
	s.bar.draw("no program has the structure open, so this command produces the snapshot")
	node := &mirror.Node{Dir: t.dir, Name: t.name, ID: t.structure.ID, Timeout: t.timeout, Keyring: t.keyring, Snapshots: unopened(first)}
	loading, cancel := context.WithDeadline(ctx, s.deadline)
	defer cancel()
	if err := t.loadCopy(loading, node, t.structure.Kind); err != nil {
		return first, err
	}
	for giveUp := time.Now().Add(t.timeout); ; {
		report, err := s.ask(ctx, first.Goals)
		if err != nil || len(unopened(report)) == 0 || time.Now().After(giveUp) {
			return report, err
		}
		if pace.Sleep(ctx, announcePoll) != nil {
			return report, ctx.Err()
		}
	}
}

// ask has the node take the snapshot, shows its progress, and returns its last report.
func (s *snapshotter) ask(ctx context.Context, goals []nodestatus.SnapshotGoal) (nodestatus.SnapshotReport, error) {
	t := s.t
	ctx, cancel := context.WithDeadline(ctx, s.deadline.Add(t.timeout)) // the node gives up first, and names the cause
	defer cancel()
	req := nodestatus.SnapshotRequest{Structure: t.structure.ID, Name: t.structure.Name, Timeout: time.Until(s.deadline), Goals: goals, DropOlder: s.dropOlder}
	answer, err := nodestatus.TakeSnapshot.Open(ctx, t.dir, req, nil)
	if err != nil {
		return nodestatus.SnapshotReport{}, err
	}
	defer func() { _ = answer.Close() }() // it was only read
	for reports := json.NewDecoder(answer); ; {
		var report nodestatus.SnapshotReport
		if err := reports.Decode(&report); err != nil {
			return report, fmt.Errorf("the node on %s %w: %w", t.dir, nodestatus.ErrNoAnswer, err)
		}
		if report.Stage == "" {
			return report, nil
		}
		s.bar.draw(display.Printable(report.Stage))
	}
}
