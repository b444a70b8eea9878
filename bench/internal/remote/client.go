package remote

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/copycat-replication/copycat/bench/internal/load"
)

// Op is a kind of call.
type Op string

// The calls of a Client.
const (
	OpPut  Op = "put"
	OpGet  Op = "get"  // linearizable; a missing key has the empty value
	OpLock Op = "lock" // acquires and releases a key of a lock set
	OpOpen Op = "open" // creates a map with the key as its name
	// OpLead waits until the node's program leads, and applies Value as the leader's command. It returns the
	// number of commands that the program's state machine has applied.
	OpLead Op = "lead"
)

// Call is one operation. The harness sends them one by one, so that a single clock orders those of all nodes.
type Call struct {
	Op         Op
	Key, Value string
	Timeout    time.Duration
	Map        int // which of a MapsOpener's maps; the keys of different maps differ
}

// Reply is the outcome of a Call.
type Reply struct {
	Value       string
	Failure     string // empty: it succeeded
	Unsupported bool
	Took        time.Duration // by the node's clock, so without the way to the harness
}

// Client runs a call at its node. It returns load.ErrUnsupported for one that the system lacks.
type Client func(ctx context.Context, c *Call) (value string, err error)

// Opener is a system that has a Client.
type Opener interface {
	// OpenClient returns when the client's data is replicated. From then on, Leader and Term describe that data.
	OpenClient(ctx context.Context, leaderCenter string) (Client, error)
}

// Maps describes the data of a client with several maps.
type Maps struct {
	Count int
	// NearestVoters asks for voters in the data centers that are nearest to the client's node. Otherwise the
	// system places them as it does by default.
	NearestVoters bool
}

// MapsOpener is a system that has a Client for puts and gets in several maps.
type MapsOpener interface {
	// OpenMaps returns when the maps are replicated. It is called on one node only.
	OpenMaps(ctx context.Context, maps Maps) (Client, error)
}

var errNoClient = errors.New("node has no client")

func (s *Server) open(ctx context.Context) (err error) {
	opener, ok := s.sys.(Opener)
	if !ok {
		return fmt.Errorf("a client of %s: %w", s.System, load.ErrUnsupported)
	}
	s.client, err = opener.OpenClient(ctx, s.center)
	return err
}

func (s *Server) openMaps(ctx context.Context, maps Maps) (err error) {
	opener, ok := s.sys.(MapsOpener)
	if !ok {
		return fmt.Errorf("several maps in %s: %w", s.System, load.ErrUnsupported)
	}
	s.client, err = opener.OpenMaps(ctx, maps)
	return err
}

func (s *Server) call(ctx context.Context, c *Call) (Reply, error) {
	if s.client == nil {
		return Reply{}, errNoClient
	}
	ctx, cancel := context.WithTimeout(ctx, c.Timeout)
	defer cancel()
	began := time.Now()
	value, err := s.client(ctx, c)
	took := time.Since(began)
	if err != nil {
		return Reply{Failure: err.Error(), Unsupported: errors.Is(err, load.ErrUnsupported), Took: took}, nil
	}
	return Reply{Value: value, Took: took}, nil
}
