package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/copycat-replication/copycat/cmd/copycat/internal/display"
	"github.com/copycat-replication/copycat/internal/control/nodestatus"
	"github.com/copycat-replication/copycat/internal/sys/pace"
)

const (
	drainPoll = 250 * time.Millisecond
	// drainCallTimeout is enough for one request, in which each node asks the others.
	drainCallTimeout = 10 * time.Second
)

func drain(ctx context.Context, t *task) error {
	return setDrain(ctx, t, false, "Prepares a node or a data center for maintenance: leaders move away, and so do voters where another node\n"+
		"can take them. It returns when the drained nodes can all stop. They stay drained across restarts, until copycat undrain.")
}

func undrain(ctx context.Context, t *task) error {
	return setDrain(ctx, t, true, "Lets a drained node or data center take leaders and voters again.")
}

func setDrain(ctx context.Context, t *task, undo bool, text string) (err error) {
	req := nodestatus.DrainRequest{Undo: undo}
	var node *string
	t.flags.Func("node", "`name` or ID of the node; the default is the node on DIR", func(text string) error {
		node = &text
		return refuseEmpty(text)
	})
	t.flags.Func("dc", "all voting nodes of this data `center`", func(text string) error {
		req.DataCenter = text
		return refuseEmpty(text)
	})
	if _, err := t.parse(ctx, "", text); err != nil {
		return err
	}
	if node != nil && req.DataCenter != "" {
		return usageError(t.flags, "give -node or -dc, not both")
	}
	if node != nil {
		if req.Node, err = resolveNode(ctx, t.dir, *node); err != nil {
			return err
		}
	}
	busy := func(d nodestatus.Drained) bool { return !undo && d.Leads+d.Needed > 0 }
	patience, deadline := t.timeout, time.Now().Add(t.timeout)
	t.timeout = max(t.timeout, drainCallTimeout)
	nodes, err := request(ctx, t, nodestatus.Drain, req)
	for err == nil && slices.ContainsFunc(nodes, busy) && time.Now().Before(deadline) {
		if pace.Sleep(ctx, drainPoll) != nil {
			return fmt.Errorf("interrupted; the drain continues until copycat undrain: %w", ctx.Err())
		}
		nodes, err = request(ctx, t, nodestatus.Drain, req)
	}
	if err != nil {
		return err
	}
	for _, d := range nodes {
		if err := emit(t, d, "node "+d.NodeID+display.Named(d.Name)+": "+describeDrain(d)); err != nil {
			return err
		}
	}
	switch {
	case slices.ContainsFunc(nodes, func(d nodestatus.Drained) bool { return d.Error != "" }):
		return errors.New("not every node has confirmed: repeat the command when they run")
	case slices.ContainsFunc(nodes, busy):
		return fmt.Errorf("not safe to stop after %s; the drain continues, and copycat status on the leaders says what they wait for", patience)
	}
	return nil
}

// refuseEmpty keeps an unset shell variable from selecting the default.
func refuseEmpty(text string) error {
	if text == "" {
		return errors.New("it is empty")
	}
	return nil
}

func describeDrain(d nodestatus.Drained) string {
	switch {
	case d.Error != "":
		return display.Printable(d.Error)
	case !d.Drained:
		return "in service"
	case len(d.Lacking) > 0:
		return fmt.Sprintf("draining; %d structures need it for their quorum, because nodes %v do not confirm that their voters work", d.Needed, d.Lacking)
	case d.Leads+d.Needed > 0:
		return fmt.Sprintf("draining; it leads %d structures, and %d need it for their quorum", d.Leads, d.Needed)
	}
	return "drained"
}
