package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"strconv"
	"strings"

	"github.com/copycat-replication/copycat/cmd/copycat/internal/display"
	"github.com/copycat-replication/copycat/internal/control/nodestatus"
	"github.com/copycat-replication/copycat/internal/text/usertext"
)

// defineAlteration defines a flag for each option in a.
func defineAlteration(flags *flag.FlagSet, a *nodestatus.Alteration) {
	number := func(name string, to **int, usage string) {
		flags.Func(name, usage, func(text string) error {
			n, err := strconv.Atoi(text)
			if err != nil {
				return errNotInteger
			}
			*to = &n
			return nil
		})
	}
	number("voters", &a.Voters, "odd `number` of voters, 1 to 9")
	number("data-centers", &a.DataCenters, "`number` of data centers with a voter; also sets -voters, unless that is given")
	number("learners", &a.Learners, "`number` of learners in each data center")
	list := func(name string, to **[]string, usage string) {
		flags.Func(name, usage, func(text string) error {
			names := []string{} // nil would be null in JSON, which keeps the option
			for name := range strings.SplitSeq(text, ",") {
				if name = strings.TrimSpace(name); name != "" {
					names = append(names, name)
				}
			}
			*to = &names
			return nil
		})
	}
	list("pin", &a.Pinned, "allow replicas only in these data `centers`, separated by commas; empty allows all")
	list("voters-in", &a.VoterDataCenters, "prefer these data `centers` for the voters, in this order and separated by commas; empty clears the list")
	flags.Func("prefer", "data `center` for the leader; empty allows any", func(text string) error {
		a.Preferred = &text
		return nil
	})
	flags.Func("read-delay", "`duration` for which changes stay hidden, so that linearizable reads are local; 0 turns it off", func(text string) error {
		d, err := usertext.Duration(text)
		if err != nil {
			return errNotDuration
		}
		a.ReadDelay = &d
		return nil
	})
}

func alterStructure(ctx context.Context, t *task) error {
	var a nodestatus.Alteration
	defineAlteration(t.flags, &a)
	near := t.flags.Bool("voters-near", false, "set -voters-in to the data centers in the order of their round trips from the node on DIR")
	unknown := t.flags.Bool("allow-unknown", false, "let -pin, -prefer and -voters-in name a data center that has no node yet")
	t.destructive()
	if _, err := t.parse(ctx, "STRUCTURE", "Changes the placement or the read delay of a structure. Replicas move in the background. Other options stay."); err != nil {
		return err
	}
	switch {
	case *near && a.VoterDataCenters != nil:
		return usageError(t.flags, "give only one of -voters-in and -voters-near")
	case !*near && a == (nodestatus.Alteration{}):
		return usageError(t.flags, "give at least one of -voters, -data-centers, -learners, -pin, -prefer, -voters-in, -voters-near and -read-delay")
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
	if *near {
		names, err := request(ctx, t, nodestatus.GetNearest, struct{}{})
		if err != nil {
			return err
		}
		if len(names) == 0 {
			return errors.New("the node knows no voting node; nothing was changed")
		}
		a.VoterDataCenters = &names
	}
	a.Structure, a.Name = t.structure.ID, t.structure.Name
	_, _, _ = t.locate(ctx) // for the read delay; the next request reports a failure
	if err := sendAlteration(ctx, t, a); err != nil {
		return err
	}
	result, text := t.changed("altered"), "altered "+display.Name(t.name)
	if a.VoterDataCenters != nil && len(*a.VoterDataCenters) > 0 {
		result.VoterDataCenters = *a.VoterDataCenters
		text += "; its voters prefer " + display.Printable(strings.Join(result.VoterDataCenters, ", "))
	}
	if a != (nodestatus.Alteration{Structure: a.Structure, Name: a.Name, ReadDelay: a.ReadDelay}) {
		text += "; its replicas move in the background"
	}
	return emit(t, result, text)
}

func sendAlteration(ctx context.Context, t *task, a nodestatus.Alteration) error {
	_, err := request(ctx, t, nodestatus.Alter, a)
	if errors.Is(err, nodestatus.ErrNoAnswer) {
		return fmt.Errorf("%w; %s", err, nodestatus.RepeatAlter)
	}
	return err
}
