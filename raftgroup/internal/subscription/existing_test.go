package subscription

import (
	"errors"
	"testing"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/fault"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/position"
)

type storedMachine struct {
	api.StateMachine
	at api.Position
}

func (m storedMachine) AppliedPosition() (api.Position, error) { return m.at, nil }
func (storedMachine) SavePosition(api.Position) error          { return nil }
func (storedMachine) ApplyCommit(api.Commit, [][]byte) []any   { return nil }

type ownData struct {
	has bool
	err error
}

func (o ownData) HasOwnData() (bool, error) { return o.has, o.err }

func TestOwnDataIsRefusedAtSubscribe(t *testing.T) {
	type durable struct {
		storedMachine
		ownData
	}
	type inMemory struct {
		plainMachine
		ownData
	}
	resuming := storedMachine{at: api.Position(position.New(position.Parts{Index: 5, Call: position.CallLast}))}
	errLocked := errors.New("the database is locked")
	for name, c := range map[string]struct {
		machine api.StateMachine
		want    error
	}{
		"a new database":            {durable{}, nil},
		"a database with own data":  {durable{ownData: ownData{has: true}}, fault.ErrExistingData},
		"a database that fails":     {durable{ownData: ownData{err: errLocked}}, errLocked},
		"a position needs no check": {durable{resuming, ownData{has: true}}, nil},
		"no method":                 {storedMachine{}, api.ErrStateMachine},
		"no method, but a position": {resuming, api.ErrStateMachine},
		"not durable":               {plainMachine{}, nil},
		"not durable, but an owner": {inMemory{ownData: ownData{has: true}}, fault.ErrExistingData},
	} {
		if _, err := StoredPosition(id.Cluster{}, api.SubscriptionConfig{Machine: c.machine}); !errors.Is(err, c.want) {
			t.Errorf("%s: got %v, want %v", name, err, c.want)
		}
	}
}
