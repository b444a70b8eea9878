package main

import (
	"context"
	"strings"
	"testing"
)

// Ctrl-C also ends the program that feeds the pipe, which says nothing about the backup.
func TestInterruptIsNoCorruption(t *testing.T) {
	t.Parallel()
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	var out strings.Builder
	code := run(ctx, []string{"restore", "-verify", "-"}, readHook(interrupt), &out, &out)
	if code != 1 || !strings.Contains(out.String(), "canceled") || strings.Contains(out.String(), "corrupt") {
		t.Errorf("exit code %d: %s", code, &out)
	}
}
