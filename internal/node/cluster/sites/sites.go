// Package sites keeps a node informed of the cluster's primary data center, and finds the structures that
// the loss of a data center would stop.
//
// The primary data center is the PreferredDataCenter in the options of the catalog's own group, so it
// is replicated in a format that every release reads. Nodes without a catalog replica ask one that has it.
package sites

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/copycat-replication/copycat/gossip"
	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/catalog"
	"github.com/copycat-replication/copycat/internal/node/cluster/peers"
	"github.com/copycat-replication/copycat/internal/node/disk/datadir"
	"github.com/copycat-replication/copycat/internal/node/rpc"
	"github.com/copycat-replication/copycat/internal/placement"
	"github.com/copycat-replication/copycat/internal/sys/pace"
	"github.com/copycat-replication/copycat/internal/transport"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

const (
	// askInterval is how often a node without a catalog replica asks for the primary data center.
	askInterval = 5 * time.Second
	callTimeout = 2 * time.Second
	// pollInterval is the pause between two surveys while a caller waits for voters and leaders to move.
	pollInterval = 250 * time.Millisecond
)

// Service is one node's part. It is safe for concurrent use.
type Service struct {
	Dir       *datadir.Dir
	Host      *raftgroup.Host
	Catalog   *catalog.Service
	Transport *transport.Transport
	Peers     *peers.View
	// Paired is where the service keeps its Pair. The engine starts earlier, and reads it there.
	Paired *atomic.Pointer[Pair]

	askedAt time.Time // owned by Refresh

	mu        sync.Mutex
	known     statement
	favoredAt uint64 // the catalog's applied index when its structures' preferences were read
}

// statement is the primary data center as of a position in the catalog's log.
type statement struct {
	Primary string         `json:"primary,omitempty"`
	Catalog id.Incarnation `json:"catalog"`
	Index   uint64         `json:"index"`
}

// message is a request or its answer. Each side learns the other's statement.
type message struct {
	statement
	Survey bool   `json:"survey,omitempty"` // asks for the following
	Risk   string `json:"risk,omitempty"`   // if it is avoidable
	Astray int    `json:"astray,omitempty"` // groups with a replica there that should be led in the primary data center, and are not

	from id.Node
	err  error
}

// Refresh updates the node's peers.Preference and its Pair. Calls must not overlap.
func (s *Service) Refresh(ctx context.Context) {
	defer func() { s.recordFormerSites(s.refreshPair()) }()
	if s.readCatalog() || time.Since(s.askedAt) < askInterval {
		return
	}
	for _, holder := range s.Peers.Holders(catalog.ID) {
		if s.askedAt = time.Now(); holder != s.Peers.Self && s.exchange(ctx, holder, false).err == nil {
			return
		}
	}
}

// readCatalog learns from this node's replica of the catalog, and reports whether that has a leader.
func (s *Service) readCatalog() (current bool) {
	g, here := s.Host.Group(catalog.ID)
	if !here {
		return false
	}
	st := g.Status()
	s.learn(statement{Primary: st.Options.PreferredDataCenter, Catalog: st.Group.Incarnation, Index: st.Applied})
	_, whole, _ := Topology{Nodes: s.Peers.Counted()}.split()

	s.mu.Lock()
	defer s.mu.Unlock()
	p := s.Peers.Preference()
	if p.Primary != "" || len(sitesOf(whole)) != 2 {
		p.Favored, s.favoredAt = "", 0
	} else if index := s.Catalog.LocalIndex(); index != s.favoredAt {
		p.Favored, s.favoredAt = s.Catalog.LocalPreference(), index
	}
	s.Peers.SetPreference(p)
	return !st.LeaderNode.IsZero()
}

// learn adopts a statement if it is newer than the known one, and returns the newer of the two.
func (s *Service) learn(next statement) statement {
	s.mu.Lock()
	defer s.mu.Unlock()
	if next.Catalog.Less(s.known.Catalog) || next.Catalog == s.known.Catalog && next.Index <= s.known.Index {
		return s.known
	}
	if next.Primary != s.known.Primary {
		p := peers.Preference{Primary: next.Primary}
		if s.known.Index != 0 {
			p.Moved = time.Now()
		}
		s.Peers.SetPreference(p)
	}
	s.known = next
	return next
}

// Risk assesses the groups with a replica on this node.
func (s *Service) Risk() Risk { return s.topology().Assess(s.Host.Statuses()) }

func (s *Service) topology() Topology {
	return Topology{Now: time.Now(), Nodes: s.Peers.Counted(), Voters: s.Peers.LiveVoters(), Preference: s.Peers.Preference()}
}

// Serve answers a call of rpc.MethodSites.
func (s *Service) Serve(from id.Node, request []byte) ([]byte, error) {
	var m message
	if err := json.Unmarshal(request, &m); err != nil {
		return nil, err
	}
	return json.Marshal(s.answer(from, m))
}

func (s *Service) answer(from id.Node, m message) message {
	s.readCatalog()
	a := message{statement: s.learn(m.statement), from: s.Peers.Self}
	s.refreshPair()
	if !m.Survey {
		return a
	}
	t := s.topology()
	caller, _ := s.Peers.Known(from)
	// Until gossip reports a caller that has just returned, its data center may be the missing one.
	if risk := t.Assess(s.Host.Statuses()); risk.Avoidable || !caller.Alive {
		a.Risk = risk.String()
	}
	if a.Primary == "" {
		return a
	}
	for g := range s.Host.Statuses() {
		leader, _ := s.Peers.Known(g.LeaderNode)
		follows := placement.SameDataCenter(t.Preference.Placement(g.Group.Structure, g.Options).PreferredDataCenter, a.Primary)
		led := !g.QuorumLost && !g.Joint && leader.Alive && placement.SameDataCenter(leader.DataCenter, a.Primary)
		if follows && g.Voter && !g.Deleted && !led {
			a.Astray++
		}
	}
	return a
}

func (s *Service) exchange(ctx context.Context, peer id.Node, survey bool) message {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	a, err := rpc.CallJSON[message](ctx, s.Transport, peer, rpc.MethodSites, message{statement: s.learn(statement{}), Survey: survey})
	a.from, a.err = peer, err
	if err == nil {
		s.learn(a.statement)
	}
	return a
}

// survey returns the answers of some nodes, and then this one's.
func (s *Service) survey(ctx context.Context, nodes []gossip.Node) []message {
	answers := rpc.AskAll(ctx, callTimeout, nodes, func(ctx context.Context, peer gossip.Node) message { return s.exchange(ctx, peer.ID, true) })
	return append(answers, s.answer(s.Peers.Self, message{Survey: true}))
}

// poll surveys until no answer is pending, and then returns true. If ctx ends first, it returns a pending answer.
func (s *Service) poll(ctx context.Context, nodes func() []gossip.Node, pending func(message) bool) (last message, done bool) {
	for range pace.Every(ctx, pollInterval) {
		answers := s.survey(ctx, nodes())
		i := slices.IndexFunc(answers, pending)
		switch {
		case ctx.Err() != nil && !last.from.IsZero(): // these calls may have been cut short
			return last, false
		case i < 0:
			return message{}, true
		}
		last = answers[i]
	}
	return last, false
}

// AwaitSpread waits until no live node reports an avoidable Risk: a node that has just returned has no
// replica yet of the groups that should move to it. If ctx ends first, it returns such a node and its report.
func (s *Service) AwaitSpread(ctx context.Context) (node id.Node, risk string, waited bool) {
	if len(sitesOf(s.Peers.LiveVoters())) < 2 {
		return node, "", false
	}
	last, _ := s.poll(ctx, s.Peers.Contacts, func(a message) bool { waited = waited || a.Risk != ""; return a.Risk != "" })
	return last.from, last.Risk, waited
}

// Primary implements copycat.PrimaryDataCenter.
func (s *Service) Primary(ctx context.Context) (string, error) {
	if !s.readCatalog() || s.isUninformed() {
		s.poll(ctx, s.informants, func(message) bool { return s.isUninformed() })
	}
	if known := s.learn(statement{}); known.Index != 0 {
		return known.Primary, nil
	}
	return "", errors.Join(fmt.Errorf("primary data center: %w", catalog.ErrCatalogUnavailable), ctx.Err())
}

// isUninformed reports whether this node knows no statement yet, as when it has just started.
func (s *Service) isUninformed() bool { return s.learn(statement{}).Index == 0 }

// informants are the nodes to ask for the primary data center. The voting nodes may be down, so a NonVoting node
// that knows nothing yet also asks one of its kind.
func (s *Service) informants() []gossip.Node {
	contacts := s.Peers.Contacts()
	others := slices.DeleteFunc(s.Peers.Live(), func(o gossip.Node) bool { return !o.NonVoting })
	if self, _ := s.Peers.Known(s.Peers.Self); self.NonVoting && s.isUninformed() && len(others) > 0 {
		return append(contacts, others[rand.IntN(len(others))])
	}
	return contacts
}

// SetPrimary implements copycat.SetPrimaryDataCenter.
func (s *Service) SetPrimary(ctx context.Context, name string) error {
	if err := s.checkPrimary(name); err != nil {
		return err
	}
	own, held := s.Host.GroupStatus(catalog.ID)
	if err := s.Record(ctx, name); err != nil {
		return err
	}
	// A site that has just returned after a promotion may have committed the name in its superseded catalog.
	superseded := func() bool { return held && own.Group.Incarnation.Less(s.learn(statement{}).Catalog) }
	knows := func(a message) bool { return placement.SameDataCenter(a.Primary, name) }
	last, done := s.poll(ctx, s.Peers.Live, func(a message) bool {
		if superseded() {
			now, _ := s.Host.GroupStatus(catalog.ID)
			return now.Group == own.Group
		}
		return a.err != nil || !knows(a) || name != "" && (a.Astray > 0 || a.Risk != "")
	})
	var why string
	switch {
	case done && superseded():
		return s.SetPrimary(ctx, name)
	case done:
		return nil
	case last.err != nil:
		why = fmt.Sprintf("does not answer: %v", last.err)
	case !knows(last):
		why = fmt.Sprintf("has %q as the primary", last.Primary)
	case last.Risk != "":
		why = "says that " + last.Risk
	default:
		why = fmt.Sprintf("votes in %d structures that are not led there yet, or have no quorum", last.Astray)
	}
	return fmt.Errorf("it is recorded and the switch-over continues, but node %s %s: %w", last.from, why, ctx.Err())
}

// Record commits the name of the primary data center, and waits for nothing else.
func (s *Service) Record(ctx context.Context, name string) error {
	change := api.OptionsChange{Options: api.Options{PreferredDataCenter: name}, Fields: []api.Option{api.OptionPreferredDataCenter}}
	if _, err := s.Host.Alter(ctx, catalog.ID, s.Peers.Respell(change)); err != nil {
		return fmt.Errorf("%w: %w", catalog.ErrCatalogUnavailable, err)
	}
	return nil
}

// Announce waits until every node that answers knows that a data center is the primary one.
func (s *Service) Announce(ctx context.Context, name string) error {
	last, done := s.poll(ctx, s.Peers.Live, func(a message) bool { return a.err == nil && !placement.SameDataCenter(a.Primary, name) })
	if !done {
		return fmt.Errorf("node %s has %q as the primary: %w", last.from, last.Primary, ctx.Err())
	}
	return nil
}

// checkPrimary refuses a name without live voting nodes.
func (s *Service) checkPrimary(name string) error {
	if name == "" {
		return nil
	}
	if names := peers.DataCenters(s.Peers.LiveVoters()); len(peers.Spellings(name, names)) == 0 {
		return fmt.Errorf("%w: no live voting node is in data center %q, or all are drained; the data centers are %q", api.ErrInvalidOptions, name, names)
	}
	return nil
}
