//go:build system

package scenario

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"io"
	"os/exec"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/copycat-replication/copycat/bench/internal/load"
	"github.com/copycat-replication/copycat/bench/internal/remote"
	"github.com/copycat-replication/copycat/bench/internal/report"
)

// scripted is a cluster of which each node gives one answer to all questions: real ones do not fail on demand.
func scripted(t *testing.T, answers ...remote.Answer) *processes {
	c := &processes{stderr: io.Discard}
	for i, a := range answers {
		questions, in := io.Pipe()
		out, answer := io.Pipe()
		t.Cleanup(func() { _ = in.Close() })
		go func() {
			for lines := bufio.NewScanner(questions); lines.Scan(); {
				_ = json.NewEncoder(answer).Encode(a) // whoever asks reads it
			}
		}()
		c.nodes = append(c.nodes, &process{name: centerName(i), in: in, lines: bufio.NewScanner(out)})
	}
	return c
}

// TestFinishHearsAllNodes: what went wrong at a node that only looks on, or at the faster of two
// proposers, is a part of the result.
func TestFinishHearsAllNodes(t *testing.T) {
	t.Parallel()
	c := scripted(t,
		remote.Answer{Result: report.Result{Silence: 1, Errors: report.Errors{Failed: 1, First: "failed"}}},
		remote.Answer{Result: report.Result{Silence: 2}},
		remote.Answer{Result: report.Result{Errors: report.Errors{Broken: 2, Warnings: 3, Skipped: 4}}},
	)
	a, err := c.finish(t.Context(), c.nodes[:2]...)
	if err != nil {
		t.Fatal(err)
	}
	if want := (report.Errors{Failed: 1, Broken: 2, Warnings: 3, Skipped: 4, First: "failed"}); a.Result.Errors != want || a.proposer != c.nodes[1] || a.Result.Silence != 2 {
		t.Errorf("%s had %v ms without commits, and there were %+v; want the second, 2 and %+v", a.proposer.name, a.Result.Silence, a.Result.Errors, want)
	}
}

func TestFinishWithAFollowerBehind(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := scripted(t, remote.Answer{Status: remote.Status{Handed: 9}}, remote.Answer{Status: remote.Status{Handed: 8}})
		_, err := c.finish(t.Context(), c.nodes[0])
		if !errors.Is(err, context.DeadlineExceeded) || !strings.Contains(err.Error(), "to have 9 changes") {
			t.Errorf("got %v, want to hear what was waited for in vain", err)
		}
	})
}

func TestFinishWithAllSubscribersBehind(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := scripted(t, remote.Answer{Sent: 10, Lost: 1, Status: remote.Status{Handed: 8}})
		if _, err := c.finish(t.Context(), c.nodes[0]); err == nil || !strings.Contains(err.Error(), "to have 9 changes") {
			t.Errorf("got %v, want a wait for the acknowledged changes", err)
		}
	})
}

// TestOneNodeDoesNotStart: its reason is told, and not that the others have waited for it for minutes.
func TestOneNodeDoesNotStart(t *testing.T) {
	t.Parallel()
	dir, plan := t.TempDir(), load.Plan{Nodes: 2, Structures: 1, Payload: 8}
	command, err := (&system{name: ownSystem}).command(t.Context(), dir, nil)
	if err != nil {
		t.Fatal(err)
	}
	nodes, err := remote.OnLoopback(dir, plan)
	if err != nil {
		t.Fatal(err)
	}
	nodes[1].Main.Address = "nowhere"
	c := &processes{stderr: io.Discard}
	start := startHere(command, dir, io.Discard, func(_ int, cmd *exec.Cmd) error { return cmd.Start() })
	_, err = c.launch(t.Context(), launch{plan: plan, place: remote.Place{Nodes: nodes}, start: start})
	c.close()
	if ended := c.nodes[0].child.Wait(); err == nil || !strings.HasPrefix(err.Error(), "node node1: join: address for streams") || ended == nil {
		t.Errorf("got %v, and the other node ended with %v", err, ended)
	}
}
