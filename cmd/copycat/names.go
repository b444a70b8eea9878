package main

import (
	"cmp"
	"context"
	"errors"
	"strings"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/cmd/copycat/internal/display"
	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/catalog"
	"github.com/copycat-replication/copycat/internal/control/nodestatus"
	"github.com/copycat-replication/copycat/internal/node/cluster/names"
	"github.com/copycat-replication/copycat/internal/structure/shardset"
	"github.com/copycat-replication/copycat/internal/sys/pace"
)

// resolveTimeout bounds the lookup of a name, which takes a node a few seconds at most.
const resolveTimeout = 30 * time.Second

// resolve has the running node look a name up. The error for an unknown one is a nodestatus.Refusal.
func resolve(ctx context.Context, op nodestatus.Operation[string, nodestatus.Named], dir, text string) (nodestatus.Named, error) {
	ctx, cancel := context.WithTimeout(ctx, resolveTimeout)
	defer cancel()
	found, err := op.Call(ctx, dir, text)
	if err == nil && found.Refusal != "" {
		err = found.Refusal
	}
	return found, err
}

// awaitName looks a structure's name up, and asks again for up to patience while the catalog does not answer.
func awaitName(ctx context.Context, dir, text string, patience time.Duration) (nodestatus.Named, error) {
	waiting, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	// The first lookup may outlast patience: a node answers for the names that it knows after giving up on the catalog.
	found, err := resolve(ctx, nodestatus.ResolveStructure, dir, text)
	for found.Unconfirmed && pace.Sleep(waiting, restartPoll) == nil {
		next, nextErr := resolve(waiting, nodestatus.ResolveStructure, dir, text)
		if nextErr == nil || waiting.Err() == nil { // otherwise the last refusal says more
			found, err = next, nextErr
		}
	}
	return found, err
}

// resolveStructure reads a name or an ID with the help of the running node. Only a name is checked. patience is
// that of awaitName, and zero for a command that must answer soon without a quorum.
func resolveStructure(ctx context.Context, dir, text string, patience time.Duration) (names.Structure, error) {
	if _, err := id.ParseStructure(text); err == nil {
		return names.Parse(text), nil
	}
	found, err := awaitName(ctx, dir, text, patience)
	if err != nil {
		return names.Structure{}, err
	}
	s, err := id.ParseStructure(found.ID)
	return names.Structure{ID: s, Label: catalog.Label{Name: found.Name, Kind: found.Kind}}, err
}

// parseStructure reads a name or an ID without checking it. It adds a name to typed, since the IDs of a
// sharded store's shards derive from it.
func parseStructure(text string, typed *[]string) (*copycat.ID, error) {
	s := names.Parse(text)
	if text == "" || s.ID == catalog.ID {
		return nil, errors.New("expected a structure's name or ID; name:NAME takes any name literally")
	}
	if s.Name != "" {
		*typed = append(*typed, s.Name)
	}
	return &s.ID, nil
}

// appendStructure is a repeatable flag.
func appendStructure(list *[]copycat.ID, typed *[]string) func(string) error {
	return func(text string) error {
		s, err := parseStructure(text, typed)
		if err == nil {
			*list = append(*list, *s)
		}
		return err
	}
}

// checkNames has the running node confirm that those structures exist which were given by name.
func checkNames(ctx context.Context, dir string, structures []copycat.ID, typed []string) error {
	for _, s := range structures {
		if name := shardset.NameOf(s, typed); name != "" {
			if _, err := resolveStructure(ctx, dir, "name:"+name, 0); err != nil {
				return err
			}
		}
	}
	return nil
}

// resolveNode is resolveStructure for a node.
func resolveNode(ctx context.Context, dir, text string) (id.Node, error) {
	node, err := id.ParseNode(strings.TrimSpace(text))
	if err == nil {
		return node, nil
	}
	found, err := resolve(ctx, nodestatus.ResolveNode, dir, text)
	if err != nil {
		return node, err
	}
	return id.ParseNode(found.ID)
}

// nameOrID is a structure's name for a table.
func nameOrID(structure, name string) string {
	return cmp.Or(display.Name(name), display.GroupName(structure))
}
