package main

import (
	"context"
	"fmt"

	"github.com/copycat-replication/copycat/cmd/copycat/internal/display"
	"github.com/copycat-replication/copycat/internal/control/mirror"
	"github.com/copycat-replication/copycat/internal/node/cluster/names"
)

// creatable maps the words for KIND to the kinds. A sharded store needs a program as its server.
var creatable = map[string]string{"map": kindMap, kindMap: kindMap, kindQueue: kindQueue}

func createStructure(ctx context.Context, t *task) error {
	operands, err := t.parseFixed("[FLAGS] DIR KIND NAME", "Creates an empty map or queue. KIND is map or queue.", "DIR", "KIND", "NAME")
	if err != nil {
		return err
	}
	kind := creatable[operands[0]]
	switch t.structure = names.Parse(operands[1]); {
	case kind == "":
		return usageError(t.flags, "KIND must be map or queue")
	case t.structure.Name == "":
		return usageError(t.flags, "NAME must be a name; name:NAME takes any name literally")
	case t.timeout <= 0:
		return usageError(t.flags, "-timeout must be positive")
	}
	if err := t.loadCopy(ctx, &mirror.Node{Dir: t.dir, Name: t.structure.Name, ID: t.structure.ID, Timeout: t.timeout, Create: kind}, kind); err != nil {
		return err
	}
	return emit(t, t.changed("created"), fmt.Sprintf("created %s", display.Name(t.structure.Name)))
}
