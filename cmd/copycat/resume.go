package main

import (
	"context"
	"fmt"

	"github.com/copycat-replication/copycat/internal/control/nodestatus"
)

func resume(ctx context.Context, t *task) error {
	t.destructive()
	if _, err := t.parse(ctx, "", "Ends the wait of a data center that has restarted and cannot reach the other of two. Its structures continue\n"+
		"as they are. Make sure that the other data center was not promoted: changes made here would then be lost."); err != nil {
		return err
	}
	const warning = "If the other data center was promoted, the changes made here from now on are lost when the link returns."
	if err := t.confirm(ctx, warning, "resume"); err != nil {
		return err
	}
	answer, err := request(ctx, t, nodestatus.Resume, struct{}{})
	if err != nil {
		return err
	}
	if answer.Nodes == 0 {
		return emit(t, answer, "no node that answers in this data center was waiting")
	}
	return emit(t, answer, fmt.Sprintf("the data center has resumed; nodes that were waiting: %d", answer.Nodes))
}
