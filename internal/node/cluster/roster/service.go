package roster

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/copycat-replication/copycat/gossip"
	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/catalog"
	"github.com/copycat-replication/copycat/internal/node/disk/datadir"
	"github.com/copycat-replication/copycat/internal/node/rpc"
	"github.com/copycat-replication/copycat/internal/sys/iolock"
	"github.com/copycat-replication/copycat/internal/transport"
	"github.com/copycat-replication/copycat/raftgroup"
)

const (
	callTimeout = 2 * time.Second
	// copyInterval is how often a node without the catalog asks whether the absent nodes are still expected.
	copyInterval = time.Minute
	// askedAtOnce is how many peers are asked for their list at the same time, since some may be down.
	askedAtOnce = 3
)

var errNoPeer = errors.New("no voting node has sent its roster")

// Service keeps a Roster current. It is safe for concurrent use.
type Service struct {
	Roster    *Roster
	Host      *raftgroup.Host
	Transport *transport.Transport
	Gossip    *gossip.Gossip
	Log       *slog.Logger

	copied   atomic.Pointer[report] // from a holder of the catalog, the latest
	caughtUp atomic.Bool            // this process has copied a peer's list

	updating iolock.Mutex
	met      map[id.Node]bool // see evidence; guarded by updating

	// Owned by Sync.
	live       map[id.Node]uint64 // the incarnations of the live voting peers at the last copy
	copiedAt   time.Time
	reviewedAt time.Time
}

// Outlook is what the catalog says about the voters that a new structure can expect.
type Outlook struct {
	// Voters are the catalog's, ordered by ID. They are empty if no replica of the catalog has answered.
	Voters []id.Node `json:"voters,omitempty"`
	// Live counts the live voting nodes that the replica's node sees.
	Live int `json:"live,omitempty"`
}

// report is the answer to rpc.MethodRoster.
type report struct {
	Peers []datadir.Peer `json:"peers"`
	Outlook
	// Stale says that the sender has copied no list since its start, so it may have missed nodes.
	Stale bool `json:"stale,omitempty"`

	err error
}

// Update records what gossip and the operator have said.
func (s *Service) Update() { s.update(nil) }

// update first merges a peer's list. It does both in one change, so that no reader sees a record that the rules reject.
func (s *Service) update(theirs records) {
	s.updating.Lock()
	defer s.updating.Unlock()
	r := s.Roster
	if s.met == nil {
		s.met = map[id.Node]bool{}
	}
	e := evidence{now: time.Now(), started: r.started, known: s.Gossip.Nodes(), met: s.met, isNeeded: s.isNeeded}
	err := r.change(func(all records) {
		for _, node := range all.merge(theirs) {
			e.met[node] = true
		}
		e.removed = s.readmit(r.records(), all)
		all.update(e)
		s.noteStandIn(all)
	})
	if err != nil {
		s.Log.Debug("the roster is not stored", "error", err) // the next call tries again, and a condition reports the disk
	}
	all := r.records()
	met := make(map[id.Node]bool, len(all))
	for node, p := range all {
		if isExpected(p) {
			_, known := s.Gossip.Node(node)
			met[node] = known || s.met[node]
		}
	}
	s.met = met
	s.noteMoved(all)
}

// readmit revokes the removal of the nodes whose return a merge has told of, and returns the removals that remain.
func (s *Service) readmit(before, after records) []string {
	returned := func(text string) bool {
		node, _ := id.ParseNode(text) // the zero ID has no record
		return before[node].Gone && before[node].Incarnation != 0 && !after[node].Gone
	}
	dir := s.Roster.dir
	if slices.ContainsFunc(dir.Identity().Removed, returned) {
		err := dir.Change(func(i *datadir.Identity) { i.Removed = slices.DeleteFunc(slices.Clone(i.Removed), returned) })
		if err != nil {
			s.Log.Warn("return of a removed node not stored", "error", err)
		}
	}
	return dir.Identity().Removed
}

// noteMoved ends the dialing of a recorded address once another node has answered there. It may belong to
// another cluster by now, and both clusters would report a conflict for as long as the record lasts.
func (s *Service) noteMoved(all records) {
	for _, c := range s.Transport.Conflicts() {
		if c.Kind == transport.OtherCluster || c.Kind == transport.OtherNode {
			s.Roster.moved.Store(c.Node, nil)
		}
	}
	for key := range s.Roster.moved.Range {
		node, _ := key.(id.Node)
		o, _ := s.Gossip.Node(node)
		if _, recorded := all[node]; o.Alive || !recorded {
			s.Roster.moved.Delete(node)
		}
	}
}

// isNeeded implements evidence.isNeeded. A node without the catalog does not see its members, so it
// also defers to a node that has it. Without a quorum of the catalog, a site may be lost, and its groups have replaced nobody.
func (s *Service) isNeeded(node id.Node) bool {
	if p := s.Roster.records()[node]; !p.Unused && !p.Replaced {
		return true
	}
	g, held := s.Host.Group(catalog.ID)
	if held && g.Status().QuorumLost {
		return true
	}
	expects := func(p datadir.Peer) bool { return p.NodeID == node.String() && isExpected(p) }
	if copied := s.copied.Load(); !held && copied != nil && slices.ContainsFunc(copied.Peers, expects) {
		return true
	}
	return len(s.NonMembers([]id.Node{node})) == 0
}

// Sync copies a peer's list if a voting node has appeared since the last copy, because this node may have been away or
// cut off. It also looks for unused nodes. Calls must not overlap.
func (s *Service) Sync(ctx context.Context) {
	live := map[id.Node]uint64{}
	var appeared []id.Node
	known := s.Gossip.Nodes()
	for _, o := range known {
		if !o.Alive || o.NonVoting || o.ID == s.Roster.self {
			continue
		}
		live[o.ID] = o.Incarnation
		if s.live[o.ID] != o.Incarnation {
			appeared = append(appeared, o.ID)
		}
	}
	_, held := s.Host.Group(catalog.ID)
	hasAbsent := len(s.Roster.Complete(known)) > len(known)
	outdated := !held && hasAbsent && time.Since(s.copiedAt) >= copyInterval
	if len(appeared) > 0 && s.copyFrom(ctx, appeared) != nil {
		return
	}
	s.live = live
	if outdated && s.Refresh(ctx) == nil {
		s.copiedAt = time.Now()
	}
	if time.Since(s.reviewedAt) >= reviewInterval {
		s.reviewedAt = time.Now()
		s.review(ctx, slices.SortedFunc(maps.Keys(live), id.Node.Compare))
	}
}

// CatchUp copies the list of a live voting peer, unless this process has done so. If no peer answers, Sync tries again.
func (s *Service) CatchUp(ctx context.Context) {
	if s.caughtUp.Load() {
		return
	}
	var peers []id.Node
	for _, o := range s.Gossip.Nodes() {
		if isLiveVoter(o) && o.ID != s.Roster.self {
			peers = append(peers, o.ID)
		}
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	_ = s.copyFrom(ctx, peers)
}

// holders returns the other live nodes with a replica of the catalog.
func (s *Service) holders() (nodes []id.Node) {
	for _, h := range s.Gossip.Holders(catalog.ID) {
		if o, _ := s.Gossip.Node(h.Node); o.Alive && h.Node != s.Roster.self {
			nodes = append(nodes, h.Node)
		}
	}
	return nodes
}

// copyFrom merges the lists of the nodes that answer, up to the first current list of a node with the catalog.
func (s *Service) copyFrom(ctx context.Context, nodes []id.Node) error {
	err := errNoPeer
	for _, a := range rpc.Ask(ctx, rpc.Bounds{Timeout: callTimeout, Parallel: askedAtOnce}, nodes, s.ask) {
		if a.err != nil {
			continue
		}
		err = nil
		hasCatalog := len(a.Voters) > 0
		if hasCatalog {
			s.copied.Store(&a)
		}
		s.update(parse(a.Peers))
		if hasCatalog && !a.Stale {
			break
		}
	}
	if err == nil {
		s.caughtUp.Store(true)
	}
	return err
}

func (s *Service) ask(ctx context.Context, node id.Node) (a report) {
	data, err := s.Transport.Call(ctx, node, rpc.MethodRoster, nil)
	if err == nil {
		err = json.Unmarshal(data, &a)
	}
	a.err = err
	return a
}

// Serve answers a call of rpc.MethodRoster.
func (s *Service) Serve(request []byte) ([]byte, error) {
	if len(request) > 0 {
		var req usageRequest
		if err := json.Unmarshal(request, &req); err != nil {
			return nil, err
		}
		if len(req.Outdated) > 0 {
			return nil, s.outdate(req.Outdated)
		}
		return json.Marshal(s.usageOf(req.Nodes))
	}
	s.Update()
	all := maps.Clone(s.Roster.records())
	if self, _ := s.Gossip.Node(s.Roster.self); !self.NonVoting {
		all.observe(self, time.Now())
	}
	outlook, _ := s.ownOutlook()
	return json.Marshal(report{Peers: all.sorted(), Outlook: outlook, Stale: !s.caughtUp.Load()})
}

// ownOutlook reads this node's replica of the catalog, and reports whether there is one that knows its voters.
func (s *Service) ownOutlook() (Outlook, bool) {
	g, held := s.Host.Group(catalog.ID)
	if !held {
		return Outlook{}, false
	}
	outlook := Outlook{Voters: slices.SortedFunc(maps.Values(g.Status().Voters), id.Node.Compare)}
	for _, o := range s.Gossip.Nodes() {
		if o.Alive && !o.NonVoting && !o.Left {
			outlook.Live++
		}
	}
	return outlook, len(outlook.Voters) > 0
}

// Outlook returns what this node's replica of the catalog says, or else what another one has said last.
func (s *Service) Outlook() Outlook {
	if outlook, held := s.ownOutlook(); held {
		return outlook
	}
	if copied := s.copied.Load(); copied != nil {
		return copied.Outlook
	}
	return Outlook{}
}

// Refresh makes Outlook current, and the roster with it. It fails if no node with the catalog answers.
func (s *Service) Refresh(ctx context.Context) error {
	if _, held := s.ownOutlook(); held {
		return nil
	}
	return s.copyFrom(ctx, s.holders())
}
