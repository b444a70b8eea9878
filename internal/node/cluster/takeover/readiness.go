package takeover

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/copycat-replication/copycat/gossip"
	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/catalog"
	"github.com/copycat-replication/copycat/internal/majority"
	"github.com/copycat-replication/copycat/internal/node/cluster/peers"
	"github.com/copycat-replication/copycat/internal/node/disk/datadir"
	"github.com/copycat-replication/copycat/internal/node/rpc"
	"github.com/copycat-replication/copycat/internal/observe/clusterstatus"
	"github.com/copycat-replication/copycat/internal/placement"
	"github.com/copycat-replication/copycat/internal/sys/pace"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

const (
	// reportTimeout is how long a node may take to report. A report includes a ping of up to a second.
	reportTimeout = 3 * time.Second
	// The pause between two checks doubles, because each fetches the status of every replica in the cluster.
	checkPause, maxCheckPause = 250 * time.Millisecond, 4 * time.Second
)

// Readiness keeps a voting node unready while a structure that has a quorum waits for it to take over a lost voter.
// It applies to a node that joined empty, and to one that returns after another directory has run in its place.
// An orchestrator takes readiness as the sign that it may stop the next node.
//
// Unlike Gate.Await it waits for nothing else, such as a structure without a quorum or a full disk elsewhere.
type Readiness struct {
	Gate
	Dir   *datadir.Dir
	Log   *slog.Logger
	Pause *Pause
}

// Run calls Check until it passes or ctx ends.
func (r Readiness) Run(ctx context.Context) {
	r.Log.Info("this node is not ready until it has taken over the voters of lost nodes")
	if r.poll(ctx) {
		r.Log.Info("no structure waits for this node any more")
	}
}

// Await returns once Check passes, and reports whether it had to wait. Its error is a *raftgroup.UnhealthyError.
// Gate.Await does not cover a group of five voters, which can lose a node beside a lost one.
func (r Readiness) Await(ctx context.Context) (waited bool, _ error) {
	if r.Check(ctx) {
		return false, nil
	}
	if r.poll(ctx) {
		return true, nil
	}
	return true, &raftgroup.UnhealthyError{Err: fmt.Errorf("this node has yet to take over the voters of lost nodes: %w", context.Cause(ctx))}
}

// poll repeats a Check that has just failed. It returns false if ctx ends first.
func (r Readiness) poll(ctx context.Context) bool {
	for pause := checkPause; pace.Sleep(ctx, pause) == nil; pause = min(2*pause, maxCheckPause) {
		if r.Check(ctx) {
			return true
		}
	}
	return false
}

// Check reports whether no structure waits for this node. Once that is so, and the catalog has a quorum, it clears
// Identity.TakingOver.
func (r Readiness) Check(ctx context.Context) bool {
	if !r.Dir.Identity().TakingOver {
		return true
	}
	if self, _ := r.Peers.Known(r.Peers.Self); peers.MayVote(self) {
		c := r.survey(ctx)
		awaited := r.isAwaited(ctx, c)
		if ctx.Err() != nil {
			return false // a survey that was cut short must not end the pause
		}
		if awaited {
			r.Pause.absence.Store(nil)
			return false
		}
		if g, seen := c.groups[catalog.ID]; seen && !c.mayHaveQuorum(votersOf(g)) {
			r.Pause.absence.Store(&absence{alive: c.alive, missing: c.missingVoters()})
			return false
		}
	}
	if r.Dir.Change(func(i *datadir.Identity) { i.TakingOver = false }) != nil {
		return false // a condition reports the disk
	}
	r.Pause.absence.Store(nil)
	return true
}

// isAwaited also reports true if it cannot tell.
func (r Readiness) isAwaited(ctx context.Context, c census) bool {
	if _, seen := c.groups[catalog.ID]; !seen && !c.hasFirstRelease {
		return true // gossip has yet to tell of the other nodes
	}
	var options map[id.Structure]api.Options
	for s, g := range c.groups {
		voters := votersOf(g)
		keep, lacking := c.split(voters)
		canTakeOver := lacking > 0 && !slices.Contains(keep, r.Peers.Self)
		if !canTakeOver || !c.mayHaveQuorum(voters) || g.Deleted {
			continue
		}
		if options == nil {
			options = r.options(ctx)
		}
		if opt := options[s]; opt.Placement().Allows(r.Peers.DataCenter) && (r.inherits(voters) || r.isNext(s, opt, keep, lacking, c.live)) {
			return true
		}
	}
	return false
}

// options returns the structures' options. Without an answer it is empty, and every structure may wait for this node.
func (r Readiness) options(ctx context.Context) map[id.Structure]api.Options {
	ctx, cancel := context.WithTimeout(ctx, reportTimeout)
	defer cancel()
	records, _ := r.Catalog.ListStale(ctx)
	options := make(map[id.Structure]api.Options, len(records))
	for _, record := range records {
		options[record.Structure] = record.Options
	}
	return options
}

// census is what the voting nodes have reported.
type census struct {
	alive           map[id.Node]bool                       // to gossip
	running         map[id.Node]bool                       // they have answered
	live            []placement.Node                       // those that run, and may get a voter
	groups          map[id.Structure]clusterstatus.Replica // the replica that knows its group's members best
	near            map[id.Structure]clusterstatus.Replica // the same among the nodes of this site
	isHeldFar       map[id.Structure]bool                  // a node of another site has reported a replica
	hasFirstRelease bool                                   // such a node runs, but has no report
}

func (g Gate) survey(ctx context.Context) census {
	nodes := slices.DeleteFunc(g.Peers.Gossip().Nodes(), func(o gossip.Node) bool { return !o.Alive || o.NonVoting })
	answers := rpc.AskAll(ctx, reportTimeout, nodes, func(ctx context.Context, o gossip.Node) (answer []byte) {
		if o.ID == g.Peers.Self {
			answer, _ = g.Report(ctx)
		} else {
			answer, _ = g.Transport.Call(ctx, o.ID, rpc.MethodReport, nil) // a node that does not answer counts as lost
		}
		return answer
	})
	c := census{
		alive: map[id.Node]bool{}, running: map[id.Node]bool{}, isHeldFar: map[id.Structure]bool{},
		groups: map[id.Structure]clusterstatus.Replica{}, near: map[id.Structure]clusterstatus.Replica{},
	}
	for i, answer := range answers {
		c.alive[nodes[i].ID] = true
		if answer == nil {
			continue
		}
		c.running[nodes[i].ID] = true
		report, err := clusterstatus.DecodeReport(answer)
		if err != nil {
			c.hasFirstRelease = true
			continue
		}
		isFar := g.Peers.Far(nodes[i].ID)
		for _, replica := range report.Replicas {
			keepBest(c.groups, replica)
			if isFar {
				c.isHeldFar[replica.Group.Structure] = true
			} else {
				keepBest(c.near, replica)
			}
		}
	}
	c.live = slices.DeleteFunc(g.Peers.LiveVoters(), func(n placement.Node) bool { return !c.running[n.ID] })
	return c
}

func keepBest(groups map[id.Structure]clusterstatus.Replica, replica clusterstatus.Replica) {
	if best, seen := groups[replica.Group.Structure]; !seen || knowsMore(replica, best) {
		groups[replica.Group.Structure] = replica
	}
}

func knowsMore(a, b clusterstatus.Replica) bool {
	if a.Group != b.Group {
		return b.Group.Incarnation.Less(a.Group.Incarnation)
	}
	return a.Applied > b.Applied
}

// split returns those of the voters that run, and the number of the others.
func (c census) split(voters []id.Node) (keep []id.Node, lacking int) {
	keep = slices.DeleteFunc(slices.Clone(voters), func(n id.Node) bool { return !c.running[n] })
	return keep, len(voters) - len(keep)
}

// mayHaveQuorum also counts a node that has not answered, until gossip gives it up. One late report must not end the wait.
func (c census) mayHaveQuorum(voters []id.Node) bool {
	return majority.Among(voters, func(node id.Node) bool { return c.alive[node] })
}

// missingVoters returns the nodes that vote in some group, and are down.
func (c census) missingVoters() (missing []id.Node) {
	for _, g := range c.groups {
		for _, node := range votersOf(g) {
			if !c.alive[node] && !slices.Contains(missing, node) {
				missing = append(missing, node)
			}
		}
	}
	return missing
}

// votersOf returns the nodes of a group's voters. During a joint change, those are the outgoing ones.
func votersOf(g clusterstatus.Replica) []id.Node {
	var voters, outgoing []id.Node
	for _, m := range g.Members {
		node, _ := id.ParseNode(m.Node) // the zero ID does not run
		if m.Voter {
			voters = append(voters, node)
		}
		if m.Outgoing {
			outgoing = append(outgoing, node)
		}
	}
	if len(outgoing) > 0 {
		return outgoing
	}
	return voters
}
