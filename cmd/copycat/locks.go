package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/copycat-replication/copycat/cmd/copycat/internal/display"
	"github.com/copycat-replication/copycat/internal/control/inquiry"
)

// claim is a holder or a waiter.
type claim struct {
	State    string `json:"state"` // holds, waits or broken
	Key      stored `json:"key,omitempty"`
	Shared   bool   `json:"shared"`
	Token    uint64 `json:"token"`
	Label    stored `json:"label,omitempty"`
	NodeID   string `json:"node_id"`
	NodeName string `json:"node_name,omitempty"`
}

func (c claim) String() string {
	text := fmt.Sprintf("%-6s token %d", c.State, c.Token)
	if c.Key != "" {
		text += fmt.Sprintf("  key %q", string(c.Key))
	}
	if c.Shared {
		text += "  shared"
	}
	if text += "  node " + c.NodeID + display.Named(c.NodeName); c.Label != "" {
		text += fmt.Sprintf("  label %q", string(c.Label))
	}
	return text
}

// readClaims returns those on key, or all if it is empty.
func readClaims(ctx context.Context, t *task, s *source, key string) (claims []claim, _ error) {
	if key != "" && s.kind != kindLockSet {
		return nil, errors.New("-key is for a lock set, and this is a single lock")
	}
	status, err := t.status(ctx)
	if err != nil {
		return nil, err
	}
	names := map[string]string{}
	for _, n := range status.Nodes {
		names[n.NodeID] = n.Name
	}
	err = s.ask(ctx, inquiry.Request{Op: inquiry.Claims, Key: key}, func(row inquiry.Row) error {
		state, owner := "waits", row.Claim.Node.String()
		if row.Claim.Held {
			state = "holds"
		}
		claims = append(claims, claim{state, stored(row.Key), row.Claim.Shared, row.Number, stored(row.Value), owner, names[owner]})
		return nil
	})
	return claims, err
}

func showHolders(ctx context.Context, t *task) error {
	key := t.flags.String("key", "", "only this `key` of a lock set")
	if _, err := t.parse(ctx, "LOCK", "Lists the holders of a lock or a lock set, each followed by its waiters."); err != nil {
		return err
	}
	s, err := t.open(ctx, kindLock, kindLockSet)
	if err != nil {
		return err
	}
	claims, err := readClaims(ctx, t, s, *key)
	if err == nil && len(claims) == 0 && !t.json {
		_, err = fmt.Fprintln(t.out, "free")
	}
	for i := 0; i < len(claims) && err == nil; i++ {
		err = emit(t, claims[i], claims[i].String())
	}
	return err
}

func breakLock(ctx context.Context, t *task) error {
	t.destructive()
	key := t.flags.String("key", "", "the `key` of a lock set")
	token := t.flags.Uint64("token", 0, "only the hold with this `token`")
	if _, err := t.parse(ctx, "LOCK", "Takes a lock from its holders, so that the next waiter gets it."); err != nil {
		return err
	}
	t.freeing = true
	s, err := t.open(ctx, kindLock, kindLockSet)
	if err != nil {
		return err
	}
	if s.kind == kindLockSet && *key == "" && *token == 0 {
		return usageError(t.flags, "a lock set needs -key or -token")
	}
	holds, err := readClaims(ctx, t, s, *key)
	if err != nil {
		return err
	}
	holds = slices.DeleteFunc(holds, func(c claim) bool { return c.State != "holds" || *token != 0 && c.Token != *token })
	if len(holds) == 0 {
		return errors.New("there is no such hold; nothing was changed")
	}
	var shown strings.Builder
	for _, c := range holds {
		shown.WriteString(c.String() + "\n")
	}
	if err := t.confirm(ctx, shown.String()+"A holder may still be at work when the next one begins. Only fencing tokens keep them apart.", "break"); err != nil {
		return err
	}
	for _, c := range holds { // by token, so that a later holder is spared
		if err := s.ask(ctx, inquiry.Request{Op: inquiry.Break, Number: c.Token}, nil); err != nil {
			return fmt.Errorf("token %d: %w", c.Token, err)
		}
		c.State = "broken"
		if err := emit(t, c, c.String()); err != nil {
			return err
		}
	}
	return nil
}
