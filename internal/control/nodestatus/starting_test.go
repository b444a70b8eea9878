package nodestatus

import (
	"context"
	"errors"
	"log/slog"
	"testing"
)

func TestStartingNode(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	s, err := Serve(dir, "starting", slog.New(slog.DiscardHandler), Starting(func() string { return "it waits\x1b[2J" }))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = s.Close() }()
	_, askErr := Ask(t.Context(), dir)
	_, backupErr := Backup.Open(t.Context(), dir, BackupRequest{}, nil)
	for _, err := range []error{askErr, backupErr} {
		starting, ok := errors.AsType[*StartingError](err)
		if !ok || starting.Stage != "it waits [2J" || !errors.Is(err, ErrNotRunning) {
			t.Errorf("while it starts: %q", err)
		}
	}
	s.SetAnswers(Answers{GetStatus.Route(func(context.Context, struct{}) (Status, error) { return Status{Name: "paris"}, nil })})
	if status, err := Ask(t.Context(), dir); err != nil || status.Name != "paris" {
		t.Errorf("after its start: %+v, %v", status, err)
	}
}
