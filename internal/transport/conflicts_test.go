package transport

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat/id"
)

// A peer dials the former identity of this node, and then loses its own disk. Neither misdial has lasted for both periods.
func TestMisdialsInOppositeDirectionsAreSeparate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var tr Transport
		var peer id.Node
		tr.conflicts.noteHandshake(peer, ErrWrongNode, asListener)
		time.Sleep(conflictMemory / 2)
		tr.conflicts.noteHandshake(peer, ErrWrongNode, asDialer)
		got := tr.Conflicts()
		if len(got) != 2 || !got[0].First.Equal(got[0].Last) || !got[1].First.Equal(got[1].Last) {
			t.Errorf("the conflicts are %+v, want two of one handshake each", got)
		}
	})
}
