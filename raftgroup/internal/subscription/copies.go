package subscription

import (
	"bytes"
	"context"
	"math/bits"
	"sync"

	"github.com/copycat-replication/copycat/raftgroup/api"
)

// minPooledCopy is the size from which a pooled copy of a change costs less than a new one.
const minPooledCopy = 1 << 10

// changeCopies[n] holds buffers of 2^n bytes. A change thus holds at most twice its size while it waits.
var changeCopies [bits.UintSize]sync.Pool

// ProposeCopy implements raftgroup.Subscription.ProposeCopy, which has the contract.
func (ps *Proposals) ProposeCopy(ctx context.Context, session api.SessionID, change []byte) (any, error) {
	size := len(change)
	if size < minPooledCopy || size > ps.cfg.MaxProposal {
		return ps.ProposeInSession(ctx, session, bytes.Clone(change))
	}
	class := bits.Len(uint(size - 1))
	buffer, ok := changeCopies[class].Get().(*[]byte)
	if !ok {
		buffer = new(make([]byte, 1<<class))
	}
	copy(*buffer, change)
	result, err := ps.ProposeInSession(ctx, session, (*buffer)[:size:size])
	if err == nil { // after a failure, the error or the window may still hold the copy
		changeCopies[class].Put(buffer)
	}
	return result, err
}
