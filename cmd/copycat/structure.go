package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/copycat-replication/copycat/cmd/copycat/internal/display"
	"github.com/copycat-replication/copycat/internal/control/inquiry"
	"github.com/copycat-replication/copycat/internal/control/nodestatus"
)

// changed is the result of a command about a whole structure.
type changed struct {
	ID     string `json:"id"`
	Name   string `json:"name,omitempty"`
	Done   string `json:"done"`
	Leader string `json:"leader,omitempty"`
}

func (t *task) changed(done string) changed {
	return changed{ID: t.structure.ID.String(), Name: t.structure.Name, Done: done}
}

// locate finds the structure, its read delay and a subscriber, whose kind it returns. Later steps allow for the delay.
func (t *task) locate(ctx context.Context) (c *inquiry.Client, kind string, err error) {
	c = &inquiry.Client{Dir: t.dir, Ring: t.keyring, Timeout: t.timeout}
	if c.At, err = request(ctx, t, nodestatus.Locate, t.structure.ID); err == nil {
		kind, err = c.Find(ctx)
	}
	t.timeout = c.StepTimeout()
	return c, kind, err
}

func dropStructure(ctx context.Context, t *task) error {
	t.destructive()
	if _, err := t.parse(ctx, "STRUCTURE", "Deletes a structure with all its data, and a sharded store with its shards."); err != nil {
		return err
	}
	if _, _, err := t.locate(ctx); err != nil {
		return err
	}
	shown := display.Name(t.name)
	if err := t.confirm(ctx, "This deletes "+shown+" and all its data on every node. Only a backup can bring it back.", shown); err != nil {
		return err
	}
	if _, err := request(ctx, t, nodestatus.Drop, nodestatus.DropRequest{Structure: t.structure.ID, Name: t.structure.Name}); err != nil {
		return err
	}
	return emit(t, t.changed("deleted"), "deleted "+shown)
}

func alterStructure(ctx context.Context, t *task) error {
	var a nodestatus.Alteration
	number := func(name string, to **int, usage string) {
		t.flags.Func(name, usage, func(text string) error {
			n, err := strconv.Atoi(text)
			*to = &n
			return errors.Unwrap(err)
		})
	}
	number("voters", &a.Voters, "odd `number` of voters, 1 to 9")
	number("data-centers", &a.DataCenters, "`number` of data centers with a voter; also sets -voters, unless that is given")
	number("learners", &a.Learners, "`number` of learners in each data center")
	t.flags.Func("pin", "allow replicas only in these data `centers`, separated by commas; empty allows all", func(text string) error {
		a.Pinned = &[]string{}
		for name := range strings.SplitSeq(text, ",") {
			if name = strings.TrimSpace(name); name != "" {
				*a.Pinned = append(*a.Pinned, name)
			}
		}
		return nil
	})
	t.flags.Func("prefer", "data `center` for the leader; empty allows any", func(text string) error {
		a.Preferred = &text
		return nil
	})
	t.flags.Func("read-delay", "`duration` for which changes stay hidden, so that linearizable reads are local; 0 turns it off", func(text string) error {
		d, err := time.ParseDuration(text)
		a.ReadDelay = &d
		return err
	})
	unknown := t.flags.Bool("allow-unknown", false, "let -pin and -prefer name a data center that has no node yet")
	t.destructive()
	if _, err := t.parse(ctx, "STRUCTURE", "Changes the placement or the read delay of a structure. Replicas move in the background. Other options stay."); err != nil {
		return err
	}
	if a == (nodestatus.Alteration{}) {
		return usageError(t.flags, "give at least one of -voters, -data-centers, -learners, -pin, -prefer and -read-delay")
	}
	if !*unknown {
		if err := checkDataCenters(ctx, t, a); err != nil {
			return err
		}
	}
	if voters := cmp.Or(a.Voters, a.DataCenters); voters != nil && *voters == 1 {
		if err := t.confirm(ctx, "With one voter, the loss of its disk loses the structure.", "alter"); err != nil {
			return err
		}
	}
	a.Structure, a.Name = t.structure.ID, t.structure.Name
	_, _, _ = t.locate(ctx) // for the read delay; the next request reports a failure
	switch _, err := request(ctx, t, nodestatus.Alter, a); {
	case errors.Is(err, nodestatus.ErrNoAnswer):
		return fmt.Errorf("%w; %s", err, nodestatus.RepeatAlter)
	case err != nil:
		return err
	}
	text := "altered " + display.Name(t.name)
	if a != (nodestatus.Alteration{Structure: a.Structure, Name: a.Name, ReadDelay: a.ReadDelay}) {
		text += "; its replicas move in the background"
	}
	return emit(t, t.changed("altered"), text)
}

func moveLeader(ctx context.Context, t *task) error {
	operands, err := t.parse(ctx, "STRUCTURE NODE", "Transfers the leadership of a structure, a shard or the catalog to the voter on NODE.\n"+
		"Balancing and traffic may move it again; copycat alter -prefer keeps it in a data center.")
	if err != nil {
		return err
	}
	to, err := resolveNode(ctx, t.dir, operands[0])
	if err != nil {
		return err
	}
	if _, err := request(ctx, t, nodestatus.MoveLeader, nodestatus.LeaderMove{Structure: t.structure.ID, To: to}); err != nil {
		return err
	}
	result := t.changed("moved")
	result.Leader = to.String()
	return emit(t, result, fmt.Sprintf("node %s leads %s", display.Name(operands[0]), nameOrID(result.ID, result.Name)))
}
