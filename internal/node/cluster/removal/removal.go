// Package removal implements copycat remove-node and copycat.RemoveNode.
//
// Removing a node is a Leave on its behalf. Every live node records the removal, and each leader
// then gives up the node's replicas by ordinary membership changes. A mistaken removal therefore
// loses nothing, and it is revoked when the node returns.
package removal

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"time"

	"github.com/copycat-replication/copycat/gossip"
	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/catalog"
	"github.com/copycat-replication/copycat/internal/control/nodestatus"
	"github.com/copycat-replication/copycat/internal/majority"
	"github.com/copycat-replication/copycat/internal/node/cluster/peers"
	"github.com/copycat-replication/copycat/internal/node/disk/datadir"
	"github.com/copycat-replication/copycat/internal/node/rpc"
	"github.com/copycat-replication/copycat/internal/observe/clusterstatus"
	"github.com/copycat-replication/copycat/internal/placement"
	"github.com/copycat-replication/copycat/internal/transport"
	"github.com/copycat-replication/copycat/raftgroup"
)

const (
	// removalTimeout bounds one round of calls to all peers.
	removalTimeout = 5 * time.Second
	// maxRemoved bounds the removals that node.json lists.
	maxRemoved = 256
)

// The root package documents these refusals.
var (
	ErrNodeAlive   = errors.New("the node is alive")
	ErrUnknownNode = errors.New("no such node")
)

// Service is one node's part in removals. The removed nodes are stored in Dir.
type Service struct {
	Dir       *datadir.Dir
	Host      *raftgroup.Host
	Transport *transport.Transport
	Peers     *peers.View
	Log       *slog.Logger
	Survey    func(context.Context) (clusterstatus.Survey, error)
	// Awaited returns the nodes of the other site while this node waits for them after its restart.
	Awaited func() []id.Node
}

type removalRequest struct {
	Node   string   `json:"node"`
	Apply  bool     `json:"apply,omitempty"`  // false: only answer
	Places []string `json:"places,omitempty"` // gossip addresses to forget
	// Stalled are the structures that a node with a full disk has reported. Their leaders answer for that node.
	Stalled []id.Structure `json:"stalled,omitempty"`
}

// removalAnswer is what one node knows of the node to remove.
type removalAnswer struct {
	Alive      bool     `json:"alive,omitempty"`
	Known      bool     `json:"known,omitempty"`
	Places     []string `json:"places,omitempty"`
	Listed     int      `json:"listed,omitempty"`     // replicas here that list it as a member
	Leaderless int      `json:"leaderless,omitempty"` // of those
	// FewestVoters is nodestatus.Removal.FewestVoters for the replicas here.
	FewestVoters int `json:"fewest_voters,omitempty"`

	CatalogVoters []id.Node        `json:"catalog_voters,omitempty"` // as the replica here knows them
	Stalled       []stalledReplica `json:"stalled,omitempty"`        // of those in Listed
	Led           []id.Structure   `json:"led,omitempty"`            // of removalRequest.Stalled, those that this node leads
	Waits         bool             `json:"waits,omitempty"`          // for other nodes of the other site, so that its replicas elect no leader
	Unstored      bool             `json:"unstored,omitempty"`       // the disk is too full to store the removal

	from id.Node
	err  error
}

// Remove checks with all live nodes that a node is gone, and removes it if apply is set.
func (s *Service) Remove(ctx context.Context, name string, apply bool) (nodestatus.Removal, error) {
	return runRound(ctx, s.askRemoval, name, apply)
}

func runRound(ctx context.Context, ask func(context.Context, removalRequest) []removalAnswer, name string, apply bool) (nodestatus.Removal, error) {
	req := removalRequest{Node: name}
	answers := ask(ctx, req)
	if ctx.Err() != nil { // a peer that sees the node alive may have had no time to say so
		return nodestatus.Removal{}, context.Cause(ctx)
	}
	before, err := sumRemoval(name, answers)
	if err != nil || !apply {
		return before, err
	}
	for _, a := range answers {
		req.Places = append(req.Places, a.Places...)
		for _, r := range a.Stalled {
			req.Stalled = append(req.Stalled, r.Structure)
		}
	}
	slices.Sort(req.Places)
	req.Apply, req.Places = true, slices.Compact(req.Places)
	after, err := sumRemoval(name, ask(ctx, req))
	after.FewestVoters = before.FewestVoters // some groups may have changed their voters by now
	return after, err
}

// sumRemoval combines the answers of askRemoval.
func sumRemoval(name string, answers []removalAnswer) (out nodestatus.Removal, err error) {
	if err := answers[0].err; err != nil {
		return out, err
	}
	known := false
	for _, a := range answers {
		if a.Alive {
			return out, fmt.Errorf("%s: %w, says node %s: have it Leave, or stop it and wait until copycat status shows it down", name, ErrNodeAlive, a.from)
		}
		if a.err != nil {
			out.Unreached = append(out.Unreached, fmt.Sprintf("node %s: %v", a.from, a.err))
		}
		known = known || a.Known
		out.SiteWaits = out.SiteWaits || a.Waits
		out.Listed += a.Listed
		out.Leaderless += a.Leaderless
		out.FewestVoters = fewest(out.FewestVoters, a.FewestVoters)
	}
	if !known {
		return out, fmt.Errorf("%s: %w: it is neither in gossip nor a member of any structure", name, ErrUnknownNode)
	}
	discountStalled(&out, answers)
	out.Unreached = append(out.Unreached, missingEvidence(out, answers)...)
	return out, nil
}

// askRemoval returns this node's answer and then, unless that settles it, those of its live peers.
func (s *Service) askRemoval(ctx context.Context, req removalRequest) []removalAnswer {
	own, err := s.answerRemoval(req)
	own.from, own.err = s.Dir.Identity().Node, err
	if err != nil || own.Alive {
		return []removalAnswer{own}
	}
	answers := rpc.AskAll(ctx, removalTimeout, s.Peers.Live(), func(ctx context.Context, peer gossip.Node) removalAnswer {
		a, err := rpc.CallJSON[removalAnswer](ctx, s.Transport.Secured(), peer.ID, rpc.MethodRemoval, req)
		a.from, a.err = peer.ID, err
		return a
	})
	return slices.Insert(answers, 0, own)
}

// Serve answers a call of rpc.MethodRemoval.
func (s *Service) Serve(request []byte) ([]byte, error) {
	var req removalRequest
	if err := json.Unmarshal(request, &req); err != nil {
		return nil, fmt.Errorf("remove node: %w", err)
	}
	a, err := s.answerRemoval(req)
	if err != nil {
		return nil, err
	}
	return json.Marshal(a)
}

func (s *Service) answerRemoval(req removalRequest) (a removalAnswer, err error) {
	gone, err := id.ParseNode(req.Node)
	if err != nil {
		return a, err
	}
	a.Led = s.led(req.Stalled) // first, so that Listed is no older
	live := s.Peers.LiveVoters()
	isGone := func(n id.Node) bool { return n == gone || IsRemoved(s.Dir, n) }
	a.Waits = slices.ContainsFunc(s.Awaited(), func(n id.Node) bool { return !isGone(n) })
	for st := range s.Host.Statuses() {
		members := slices.AppendSeq(slices.Collect(maps.Values(st.Voters)), maps.Values(st.Learners))
		if st.Failed || st.Deleted || !slices.Contains(members, gone) {
			continue
		}
		if a.Listed++; st.Leader == 0 {
			a.Leaderless++
		}
		if st.DiskFull {
			a.Stalled = append(a.Stalled, stalledReplica{st.Group.Structure, st.Leader == 0})
		}
		if voters := slices.Collect(maps.Values(st.Voters)); slices.Contains(voters, gone) {
			a.FewestVoters = fewest(a.FewestVoters, remainingVoters(voters, isGone, live, st.Options.Placement()))
		}
	}
	if st, held := s.Host.GroupStatus(catalog.ID); held && !st.Failed {
		a.CatalogVoters = slices.Collect(maps.Values(st.Voters))
	}
	g, removed := s.Peers.Gossip(), IsRemoved(s.Dir, gone)
	seen, known := g.Node(gone)
	a.Alive, a.Places = seen.Alive, g.Places(gone)
	isRecorded := s.Peers.Roster.Has(gone) || removed
	a.Known = known || isRecorded || a.Listed > 0
	if !req.Apply {
		return a, nil
	}
	if a.Alive = !g.Forget(gone, req.Places...); a.Alive {
		return a, nil
	}
	if !removed {
		s.Log.Warn("an operator removes a node", "node", gone.String())
		defer s.Peers.RosterService.Update()
		s.Dir.Amend(func(i *datadir.Identity) { // a leader must act on it also while its disk is full
			i.Removed = slices.Concat([]string{gone.String()}, i.Removed[:min(len(i.Removed), maxRemoved-1)])
		})
	}
	if err = s.Dir.Save(); errors.Is(err, datadir.ErrNoSpace) {
		a.Unstored, err = true, nil
	}
	return a, err
}

// remainingVoters predicts how many voters a group has once its leader has replaced or dropped those that are gone.
// It returns zero if the others are no quorum, so that the group cannot change.
func remainingVoters(voters []id.Node, isGone func(id.Node) bool, live []placement.Node, opt placement.Options) int {
	available := len(slices.DeleteFunc(slices.Clone(voters), isGone))
	if !majority.Is(available, len(voters)) {
		return 0
	}
	for _, n := range live {
		if opt.Allows(n.DataCenter) && !slices.Contains(voters, n.ID) {
			available++
		}
	}
	return placement.VoterTarget(available, len(voters))
}

// fewest returns the smaller of two counts, of which zero stands for none.
func fewest(a, b int) int {
	if a == 0 || b == 0 {
		return max(a, b)
	}
	return min(a, b)
}

// IsRemoved reports whether an operator has removed another node.
func IsRemoved(dir *datadir.Dir, other id.Node) bool {
	return slices.Contains(dir.Identity().Removed, other.String())
}

// Readmit revokes the removal of nodes that have returned, so that their next restart is an ordinary one.
// It also stores the changes that a full disk has refused.
func (s *Service) Readmit() {
	returned := func(name string) bool {
		other, err := id.ParseNode(name)
		seen, _ := s.Peers.Known(other)
		return err == nil && seen.Alive
	}
	if slices.ContainsFunc(s.Dir.Identity().Removed, returned) {
		s.Dir.Amend(func(i *datadir.Identity) { i.Removed = slices.DeleteFunc(slices.Clone(i.Removed), returned) })
	}
	if err := s.Dir.Save(); err != nil {
		s.Log.Debug("the list of removed nodes is not stored", "error", err) // the next call tries again, and a condition reports the disk
	}
}
