package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"
	"time"

	"github.com/dustin/go-humanize/english"

	"github.com/copycat-replication/copycat/cmd/copycat/internal/display"
	"github.com/copycat-replication/copycat/cmd/copycat/internal/statustext"
	"github.com/copycat-replication/copycat/internal/control/nodestatus"
	"github.com/copycat-replication/copycat/internal/observe/clusterstatus"
	"github.com/copycat-replication/copycat/internal/sys/pace"
)

const (
	// waitPause is for a node that does not answer: one that does waits itself.
	waitPause = time.Second
	// The node is asked to wait for longer each time: it begins anew, and whoever looks on wants
	// to see soon what is missing.
	firstPatience = 3 * time.Second
	lastPatience  = 24 * time.Second
)

// wait returns when every structure of a running node can do without a node.
func wait(ctx context.Context, t *task) error {
	patience := t.flags.Duration("timeout", 10*time.Minute, "give up after this `time`")
	if err := t.parseDir("[FLAGS] DIR", "Returns when the node has no critical health condition, and each structure with a replica on DIR's node\n"+
		"would go on without one of its nodes. Call it before you stop the node, and after you have started it again:\n"+
		"then it also waits until the program has subscribed again,\n"+
		"and has its data. It also waits for a node that does not run yet.\n"+
		"On a node that replaces a lost one, it waits for the structures that the node is to take over.\n"+
		"A structure with a single voter counts as healthy, and yet it stops while the node of that voter restarts."); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeoutCause(ctx, *patience, fmt.Errorf("not healthy after %s", *patience))
	defer cancel()
	for said, within := "", min(firstPatience, *patience/2); ; within = min(2*within, lastPatience) {
		h, err := nodestatus.GetHealth.Call(ctx, t.dir, within)
		var now string
		switch {
		case h.Healthy:
			_, _ = fmt.Fprintln(t.out, "healthy")
			warn(ctx, t.dir, t.out)
			return nil
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case errors.Is(err, fs.ErrPermission), errors.Is(err, errCredentials): // waiting does not help
			return err
		case errors.As(err, new(*nodestatus.StartingError)):
			now = display.Printable(err.Error())
		case errors.Is(err, nodestatus.ErrNotRunning):
			now = "waiting for a node to start on " + display.Printable(t.dir)
		case err != nil:
			now = err.Error()
		case h.Starting != "": // the rest follows from that
			now = describeStart(t.dir, h.Starting)
		default:
			now = statustext.Missing(h, knownNodes(ctx, t.dir))
		}
		if now != said {
			_, _ = fmt.Fprintln(t.out, now)
			said = now
		}
		if err != nil { // it does not run yet, or ends
			within = firstPatience / 2
			_ = pace.Sleep(ctx, waitPause) // the next round checks ctx
		}
	}
}

// describeStart says what a node that already answers still waits for, in the words for one that does not.
func describeStart(dir, stage string) string {
	starting := nodestatus.StartingError{Dir: dir, Stage: stage}
	return display.Printable(starting.Error())
}

// knownNodes includes the nodes that gossip has forgotten. Without an answer, the nodes appear by their IDs.
func knownNodes(ctx context.Context, dir string) []clusterstatus.Node {
	s, _ := nodestatus.Ask(ctx, dir)
	ctx, cancel := context.WithTimeout(ctx, waitPause) // a survey waits for seconds if a node has just stopped
	defer cancel()
	c, _ := nodestatus.GetCluster.Call(ctx, dir, struct{}{})
	return statustext.GossipedNodes(statustext.WithSurvey(s, c))
}

// warn says what healthy does not: the warning conditions, and how many
// structures a stop of the node stops all the same, since they have no other voter.
func warn(ctx context.Context, dir string, out io.Writer) {
	s, err := nodestatus.Ask(ctx, dir)
	if err != nil {
		return // what was waited for is true all the same
	}
	_, _ = fmt.Fprint(out, statustext.DescribeConditions(s.Conditions, statustext.GossipedNodes(s)))
	if s.Starting != "" {
		_, _ = fmt.Fprintln(out, describeStart(dir, s.Starting))
	}
	if s.WrongCluster != "" {
		fmt.Fprintln(out, s.WrongCluster)
	}
	lone := 0
	for _, g := range s.Structures {
		if voters, _ := statustext.CountVoters(g); voters == 1 && slices.ContainsFunc(g.Members, func(m nodestatus.Member) bool { return m.Voter && m.NodeID == s.NodeID }) {
			lone++
		}
	}
	if lone > 0 {
		_, _ = fmt.Fprintf(out, "%s while this node is down\n", english.Plural(lone, "structure has its only voter here: it stops", "structures have their only voter here: they stop"))
	}
}
