package inquiry

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/crypt"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

const (
	// maxAnswerBytes bounds the rows of one answer, each counted with rowBytes beside its key and value.
	// A single row may be larger.
	maxAnswerBytes, rowBytes = 4 << 20, 32
	// maxIssued bounds a node's unused key records. The oldest one is dropped, and its client asks again.
	maxIssued = 1024
	// followLinger is how long an answer that follows a structure continues after its first row.
	followLinger = 10 * time.Millisecond
)

// Offer is a handle's part. Its fields do not change once it is published.
type Offer struct {
	Structure id.Structure
	Kind      string
	Ring      *api.Keyring // nil unless the structure is encrypted
	Answer    Answerer
}

// Registry holds the offers on one node. The zero value is empty. It is safe for concurrent use.
type Registry struct {
	mu     sync.Mutex
	offers map[id.Structure][]*Offer
	issued []ticket
}

// ticket is a key record that opens one request.
type ticket struct {
	structure id.Structure
	key       crypt.Key
}

// Publish adds an offer.
func (r *Registry) Publish(o *Offer) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.offers == nil {
		r.offers = make(map[id.Structure][]*Offer)
	}
	r.offers[o.Structure] = append(r.offers[o.Structure], o)
}

// Withdraw removes an offer, if it is published.
func (r *Registry) Withdraw(o *Offer) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if left := slices.DeleteFunc(r.offers[o.Structure], func(other *Offer) bool { return other == o }); len(left) > 0 {
		r.offers[o.Structure] = left
	} else {
		delete(r.offers, o.Structure)
	}
}

// Offer returns the oldest offer for a structure, or nil.
func (r *Registry) Offer(s id.Structure) *Offer {
	r.mu.Lock()
	defer r.mu.Unlock()
	if offers := r.offers[s]; len(offers) > 0 {
		return offers[0]
	}
	return nil
}

// IssueKey returns the key record for one request to an encrypted structure whose key is current. A keyring's
// older keys must not open it: they may have been retired for a reason.
func (r *Registry) IssueKey(o *Offer, current api.KeyID) ([]byte, error) {
	key, err := crypt.NewKey(o.Ring, random)
	if err != nil {
		return nil, err
	}
	if key.ID < current {
		return nil, &api.KeyError{Key: current, Err: api.ErrKeyMissing}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.issued = append(r.issued[max(len(r.issued)+1-maxIssued, 0):], ticket{o.Structure, key})
	return key.Encode(), nil
}

// redeem reports whether a key record was issued, and makes it invalid.
func (r *Registry) redeem(t ticket) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	i := slices.Index(r.issued, t)
	if i >= 0 {
		r.issued = slices.Delete(r.issued, i, i+1)
	}
	return i >= 0
}

// Serve has a subscriber answer a request. owners returns the nodes of the structure's sessions.
func (r *Registry) Serve(ctx context.Context, e Envelope, owners func(context.Context) map[uint64]id.Node) (Reply, error) {
	o, body := r.Offer(e.Group.Structure), e.Body
	if o == nil || (o.Ring == nil) != (e.Key == nil) {
		return Reply{}, nil
	}
	key, err := crypt.DecodeKey(e.Key)
	if o.Ring != nil {
		if err == nil {
			body, err = key.Open(o.Ring, purpose(o.Structure), e.Body)
		}
		if err != nil || !r.redeem(ticket{o.Structure, key}) {
			return Reply{}, nil
		}
	}
	req, err := decode[Request](body)
	if err != nil {
		return Reply{}, err
	}
	ctx, cancel := context.WithTimeout(ctx, e.Within)
	defer cancel()
	a := collect(ctx, o.Answer, req, e.Wait)
	if req.Op == Claims && len(a.Rows) > 0 {
		nodes := owners(ctx)
		for _, row := range a.Rows {
			row.Claim.Node = nodes[row.Claim.Session]
		}
	}
	if body, err = encode(a); err == nil && o.Ring != nil {
		body, err = key.Seal(o.Ring, crypt.AnswerTo(e.Body), random, body)
	}
	return Reply{body}, err
}

// collect gathers the rows of one answer.
func collect(ctx context.Context, f Answerer, req Request, wait time.Duration) (a answer) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	end := time.AfterFunc(wait, cancel)
	defer end.Stop()
	if !req.waits() {
		end.Stop()
	}
	size := 0
	cursor, err := f(ctx, req, func(row Row) error {
		switch size += len(row.Key) + len(row.Value) + rowBytes; {
		case size > maxAnswerBytes && len(a.Rows) > 0:
			return ErrFull
		case !req.waits():
		case size > maxAnswerBytes/2: // the Answerer may have to finish a revision
			cancel()
		case len(a.Rows) == 0:
			end.Reset(followLinger)
		}
		a.Rows = append(a.Rows, row)
		return nil
	})
	switch {
	case errors.Is(err, ErrFull):
		return answer{Full: true}
	case errors.Is(err, ErrUnanswered):
		return answer{Unanswered: true}
	case err != nil && (!req.waits() || ctx.Err() == nil || cursor == ""):
		a.Error = err.Error()
	}
	a.Cursor = cursor
	return a
}
