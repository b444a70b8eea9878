package load

import (
	"context"
	"errors"
	"fmt"
	"sync"
)

// Proposers says where the proposers are.
type Proposers string

// The places for proposers.
const (
	AtLeader   Proposers = "leader"   // one for each structure, on its leader's node
	AtFollower Proposers = "follower" // one for each structure, on another node
	AtAll      Proposers = "all"      // one for each structure on each node
)

// HeaderBytes is the least size of a payload.
const HeaderBytes = 8

// Plan is what a run is to do. It is part of the result.
type Plan struct {
	Nodes       int `json:"nodes"`
	Structures  int `json:"structures"`
	Payload     int `json:"payload_bytes"`
	Outstanding int `json:"outstanding"` // over all lanes, at most
	// Rate is how many proposals are due in a second over all lanes, evenly; 0: each is
	// due as soon as the lane's window has room. Latency counts from when a
	// proposal was due, so that what a full window holds back is not left out.
	Rate float64 `json:"rate,omitempty"`
	// Overload, in place of Rate, is how many times as much is due in the window as the system has
	// taken in the second half of the warm-up. What is overdue by more than Patience is left out, as
	// a program sheds load: else it would be its own queue that is measured.
	Overload  float64   `json:"overload,omitempty"`
	Proposers Proposers `json:"proposers"`
	Seconds   float64   `json:"seconds"`
	Warmup    float64   `json:"warmup_seconds"`
	// Subscribers is how many subscribe to each structure: subscriber i on node
	// i modulo Nodes. 0 stands for one on each node; with fewer, the replicas
	// of the other nodes are without one.
	Subscribers int `json:"subscribers,omitempty"`
	// Words makes payloads of words, which a compressor shrinks to less than
	// half. Otherwise they are random, and cannot be compressed.
	Words bool `json:"words,omitempty"`
	// Blocking gives each outstanding proposal a goroutine that uses the system's blocking call.
	Blocking bool `json:"blocking,omitempty"`
	// State is the size of a consumer's snapshot; 0: a few bytes.
	State int64 `json:"state_bytes,omitempty"`
	// ImportPayload, unless 0, makes the last structure an import with changes of this size. It has its share of
	// Outstanding, and ImportRate in place of Rate. Its changes count in Outcome.Imported, and in no other figure.
	ImportPayload int     `json:"import_payload_bytes,omitempty"`
	ImportRate    float64 `json:"import_rate,omitempty"`
}

func (p *Plan) isImport(structure int) bool {
	return p.ImportPayload > 0 && structure == p.Structures-1
}

// payloadOf is the size of a structure's changes.
func (p *Plan) payloadOf(structure int) int {
	if p.isImport(structure) {
		return p.ImportPayload
	}
	return p.Payload
}

// Seats is the number of subscribers of each structure.
func (p Plan) Seats() int {
	if p.Subscribers == 0 {
		return p.Nodes
	}
	return p.Subscribers
}

// Subscribed is the number of nodes that have a subscriber: the first ones.
func (p Plan) Subscribed() int { return min(p.Nodes, p.Seats()) }

// EachStructure calls f for all structures, for so many of them at the same time, and
// returns all errors. It begins no more when the context ends.
func (p Plan) EachStructure(ctx context.Context, atOnce int, f func(structure int) error) error {
	var working sync.WaitGroup
	errs := make([]error, p.Structures)
	room := make(chan struct{}, atOnce)
	for s := range errs {
		select {
		case room <- struct{}{}:
		case <-ctx.Done():
			working.Wait()
			return errors.Join(fmt.Errorf("structure %d of %d: %w", s, p.Structures, context.Cause(ctx)), errors.Join(errs...))
		}
		working.Go(func() {
			defer func() { <-room }()
			errs[s] = f(s)
		})
	}
	working.Wait()
	return errors.Join(errs...)
}

// Validate reports every fault at once.
func (p Plan) Validate() error {
	var errs []error
	check := func(ok bool, format string, args ...any) {
		if !ok {
			errs = append(errs, fmt.Errorf(format, args...))
		}
	}
	check(p.Nodes >= 1 && p.Nodes <= 255, "nodes: %d, need 1 to 255", p.Nodes)
	check(p.Structures >= 1 && p.Structures <= 1<<16, "structures: %d, need 1 to %d", p.Structures, 1<<16)
	check(p.Payload >= HeaderBytes && p.Payload <= 8<<20, "payload: %d bytes, need %d to %d", p.Payload, HeaderBytes, 8<<20)
	check(p.Outstanding >= 1 && p.Outstanding <= 1<<24, "outstanding: %d, need 1 to %d", p.Outstanding, 1<<24)
	check(p.Rate >= 0 && p.Rate <= 1e8, "rate: %v in a second, need 0 to %v", p.Rate, 1e8)
	check(p.Overload == 0 || p.Overload > 0 && p.Overload <= 100 && p.Rate == 0 && p.Warmup > 0, "overload: %v times, need 0 to 100, a warm-up, and no rate", p.Overload)
	check(p.Subscribers >= 0 && p.Subscribers <= 1<<12, "subscribers: %d, need 0 to %d", p.Subscribers, 1<<12)
	check(p.State >= 0 && p.State <= maxState, "state: %d bytes, need 0 to %d", p.State, int64(maxState))
	check(!p.Blocking || p.Rate == 0 && p.Overload == 0, "blocking: callers set their own pace; omit rate and overload")
	check(p.Seconds > 0, "seconds: %v, need more than 0", p.Seconds)
	check(p.Warmup >= 0, "warmup: %v, need 0 or more", p.Warmup)
	if p.ImportPayload != 0 {
		check(p.ImportPayload >= HeaderBytes && p.ImportPayload <= 8<<20, "import: %d bytes, need %d to %d", p.ImportPayload, HeaderBytes, 8<<20)
		check(p.Structures > 1 && p.Outstanding >= p.Structures, "import: need another structure, and an outstanding proposal for each")
		check(p.Proposers != AtAll && !p.Blocking && p.Overload == 0, "import: need one proposer for each structure, without blocking or overload")
	}
	switch p.Proposers {
	case AtLeader, AtAll:
	case AtFollower:
		check(p.Nodes > 1 && p.Subscribed() == p.Nodes, "proposers: a follower needs more than one node, and a subscriber on each")
	default:
		check(false, "proposers: %q, need leader, follower or all", p.Proposers)
	}
	return errors.Join(errs...)
}
