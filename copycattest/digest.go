package copycattest

import (
	"encoding/hex"

	"github.com/copycat-replication/copycat"
)

// digestView is what two copies of a Digester must agree on.
type digestView struct {
	View        any
	StateDigest string
}

// withDigest adds a state machine's digest, if it has one, to its view.
func withDigest[M copycat.StateMachine](view func(M) any) func(M) any {
	return func(m M) any {
		if d, ok := copycat.StateMachine(m).(copycat.Digester); ok {
			return digestView{view(m), hex.EncodeToString(d.StateDigest())}
		}
		return view(m)
	}
}
