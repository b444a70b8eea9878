package main

import (
	"bytes"
	"context"
	"io"
	"strings"
	"testing"

	"github.com/copycat-replication/copycat"
)

// panicking is a state machine whose Apply panics with a terminal escape sequence.
type panicking struct{}

func (panicking) Apply(uint64, [][]byte) []any { panic("\x1b[2Jbug") }
func (panicking) Restore(io.Reader) error      { return nil }
func (panicking) Capture() (func(io.Writer) error, error) {
	return func(io.Writer) error { return nil }, nil
}

func TestStatusAndWaitShowConditions(t *testing.T) {
	t.Parallel()
	cfg, id := config(t, "oslo"), &copycat.ID{1}
	node := start(t, cfg)
	sub, err := node.Subscribe(id, panicking{})
	if err == nil {
		err = sub.Send(t.Context(), []byte("x"))
	}
	if err != nil {
		t.Fatal(err)
	}
	await(t, node, "a condition", func(s copycat.Status) bool { return len(s.Conditions) > 0 })
	want := "CRITICAL state_machine_failed of " + id.String()

	var status bytes.Buffer
	code := run(t.Context(), []string{"status", cfg.CopyCatDataDir}, nil, &status, &status)
	if got := status.String(); code != 0 || !strings.Contains(got, want) || !strings.Contains(got, `\x1b[2Jbug`) || strings.Contains(got, "\x1b") {
		t.Errorf("status: %d: %q", code, got)
	}
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	out := &watcher{text: want, seen: interrupt}
	if code := run(ctx, []string{"wait", "-timeout", "2m", cfg.CopyCatDataDir}, nil, out, out); code != 1 || out.seen != nil || strings.Contains(out.printed.String(), "\x1b") {
		t.Errorf("wait: %d: %q", code, &out.printed)
	}
}
