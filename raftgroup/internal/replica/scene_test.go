package replica

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/internal/testing/memfs"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/hostenv"
)

const sceneTick = 100 * time.Millisecond

// scene is a stage with a subscriber on every node, for the tests in rules_*_test.go. Each of those shows the harm
// that one rule prevents, and internal/testing/mutation has the bug that breaks the rule. They observe only
// messages, deliveries and statuses. Node n has replica n, and node 1 leads first.
type scene struct {
	*stage
	layout   layout
	onSend   func(*parcel) error // sees each message; an error refuses it
	unlisted int                 // the node that gossip takes for dead
	lossy    int                 // the node that finds all its links degraded
}

// layout describes the cluster of a scene.
type layout struct {
	sites  string // a letter for each node's data center
	voters int    // the remaining nodes have learners; 0: all vote
	tune   func(*hostenv.Config)
}

// newEmptyScene has its nodes, and no group yet.
func newEmptyScene(t *testing.T, l layout) *scene {
	t.Helper()
	s := &scene{stage: newStage(t, len(l.sites)), layout: l}
	t.Cleanup(s.finish)
	s.segment = 256 << 10
	s.tune = func(c *hostenv.Config) {
		n := sceneNode{s.node(nodeNumber(c.Node)), s}
		c.Network, c.Directory, c.QuietAfter = n, n, -1
		if l.tune != nil {
			l.tune(c)
		}
	}
	for _, n := range s.nodes {
		s.must(n.start())
	}
	return s
}

// foundGroup starts the voters, and returns their number.
func (s *scene) foundGroup() (voters int) {
	s.t.Helper()
	voters = cmp.Or(s.layout.voters, len(s.layout.sites))
	members := make(map[id.Replica]id.Node)
	for _, n := range s.nodes {
		if n.n <= voters {
			members[id.Replica(n.n)] = n.id
		}
	}
	s.must(s.found(api.Genesis{
		Group: id.Group{Structure: id.Structure{7}}, Token: api.Token{1}, Members: members, Options: api.Options{Voters: uint32(voters)},
	}))
	return voters
}

func newScene(t *testing.T, l layout) *scene {
	t.Helper()
	s := newEmptyScene(t, l)
	voters := s.foundGroup()
	for _, n := range s.nodes {
		if n.n > voters {
			s.must(n.host.Join(s.genesis.Group.Structure, id.Node{}))
			s.settle()
		}
		s.subscribe(n.n)
	}
	s.pass(2 * time.Second)
	s.write(1, "first")
	for _, n := range s.nodes {
		s.expect(n.n, "first")
	}
	return s
}

// sceneNode is a node's network and gossip.
type sceneNode struct {
	*stageNode
	scene *scene
}

func (n sceneNode) Send(to id.Node, m api.Message) error {
	s := n.scene
	if err := n.stageNode.Send(to, m); err != nil || s.onSend == nil {
		return err
	}
	p := s.flight[len(s.flight)-1]
	err := s.onSend(p)
	if err != nil {
		s.drop(p)
	}
	return err
}

func (n sceneNode) Nodes() []api.Node {
	nodes := n.stageNode.Nodes()
	for i := range nodes {
		nodes[i].DataCenter = string(n.scene.layout.sites[nodeNumber(nodes[i].ID)-1])
	}
	return slices.DeleteFunc(nodes, func(o api.Node) bool { return nodeNumber(o.ID) == n.scene.unlisted })
}

func (n sceneNode) Delays(id.Node) bool { return n.n == n.scene.lossy }

func (s *scene) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *scene) node(n int) *stageNode { return s.nodes[n-1] }

func (s *scene) replica(n int) *Replica { return s.replicaOf(s.node(n)) }

func (s *scene) status(n int) api.GroupStatus {
	st, _ := s.node(n).host.GroupStatus(s.genesis.Group.Structure)
	return st
}

// await lets time pass until a condition holds.
func (s *scene) await(limit time.Duration, what string, holds func() bool) {
	s.t.Helper()
	for until := s.now.Add(limit); !holds(); s.pass(sceneTick) {
		if !s.now.Before(until) {
			s.t.Fatalf("not within %s: %s", limit, what)
		}
	}
}

func (s *scene) subscribe(n int) {
	s.t.Helper()
	p := &player{s: s.stage, node: s.node(n)}
	var err error
	p.m, err = p.node.host.Manual(api.SubscriptionConfig{Structure: s.genesis.Group.Structure, Provider: p.provide})
	s.must(err)
	s.players = append(s.players, p)
	s.t.Cleanup(s.replica(n).host.Stop) // see crash
	s.settle()
}

func (s *scene) subscriber(n int) *player {
	return s.players[slices.IndexFunc(s.players, func(p *player) bool { return p.node.n == n })]
}

func (s *scene) session(n int) uint64 { return s.subscriber(n).m.Subscription().SessionID() }

// write proposes each word as an entry of its own.
func (s *scene) write(n int, words ...string) {
	s.t.Helper()
	for _, w := range words {
		s.must(s.subscriber(n).m.Offer([]byte(w)))
		s.settle()
	}
}

// sized pads a word with dots, which state leaves out.
func sized(word string, size int) string { return word + strings.Repeat(".", size-len(word)) }

// state has a subscriber apply all that is delivered, and returns its words.
func (s *scene) state(n int) string {
	s.t.Helper()
	p := s.subscriber(n)
	for change, ok, _ := p.m.Poll(); ok; change, ok, _ = p.m.Poll() {
		if change != nil {
			p.words = append(p.words, string(change))
			continue
		}
		data, err := p.m.Subscription().Consume()
		s.must(err)
		p.words = strings.Fields(string(data))
		s.settle()
	}
	var words []string
	for _, w := range p.words {
		word, _, _ := strings.Cut(w, ".")
		words = append(words, word)
	}
	return strings.Join(words, " ")
}

func (s *scene) expect(n int, want string) {
	s.t.Helper()
	if got := s.state(n); got != want {
		s.t.Fatalf("node %d has %q, want %q", n, got, want)
	}
}

func (s *scene) awaitState(limit time.Duration, n int, want string) {
	s.t.Helper()
	s.await(limit, "the state "+want, func() bool { return s.state(n) == want })
}

// call starts a blocking call on a node. The result says whether it has succeeded yet.
func (s *scene) call(n int, f func(context.Context) error) (succeeded *bool) {
	succeeded = new(bool)
	s.node(n).Go(func() { *succeeded = f(s.t.Context()) == nil })
	s.settle()
	return succeeded
}

// holdOnly holds the messages on these links, and delivers all others. RPCs pass.
func (s *scene) holdOnly(links ...link) {
	s.holds = links
	s.settle()
}

func (s *scene) loseHeld() { s.flight = slices.DeleteFunc(s.flight, s.isHeld) }

// isolate cuts these nodes off from the others.
func (s *scene) isolate(side ...int) {
	for _, a := range side {
		for _, b := range s.nodes {
			if !slices.Contains(side, b.n) {
				s.cuts = append(s.cuts, link{from: a, to: b.n}, link{from: b.n, to: a})
			}
		}
	}
}

// traffic counts Raft messages and the bytes of their entries.
type traffic struct{ messages, bytes int }

// watch counts the messages of a type on a link from now on. It replaces onSend.
func (s *scene) watch(l link, kind raftpb.MessageType) *traffic {
	seen := new(traffic)
	s.onSend = func(p *parcel) error {
		if p.raft.GetType() == kind && p.among([]link{l}) {
			seen.messages++
			for _, e := range p.raft.GetEntries() {
				seen.bytes += len(e.GetData())
			}
		}
		return nil
	}
	return seen
}

// refuseAppends has the network refuse the next appends with entries to a node. It replaces onSend.
func (s *scene) refuseAppends(to, count int, cause error) {
	s.onSend = func(p *parcel) error {
		if p.to != to || len(p.raft.GetEntries()) == 0 || count == 0 {
			return nil
		}
		count--
		return cause
	}
}

// campaign lets the election timeouts of a candidate and of some other voters expire.
func (s *scene) campaign(candidate int, others ...int) {
	s.t.Helper()
	for _, n := range others {
		s.must(s.inStep(s.node(n), func(g *Replica) { s.must(g.rn.ForgetLeader()) }))
	}
	s.must(s.inStep(s.node(candidate), func(g *Replica) { s.must(g.rn.Campaign()) }))
	s.settle()
}

func (s *scene) elect(candidate int, others ...int) {
	s.t.Helper()
	if s.campaign(candidate, others...); s.leader() != s.node(candidate) {
		s.t.Fatalf("node %d was not elected", candidate)
	}
}

// requestSnapshot asks the subscriber on node 1 for a snapshot, which the next call of state produces.
func (s *scene) requestSnapshot() {
	s.t.Helper()
	s.must(s.inStep(s.node(1), func(g *Replica) {
		s.must(g.proposeRecord(grouplog.KindSnapshotRequest, &grouppb.SnapshotRequest{Session: s.session(1)}))
	}))
	s.settle()
}

// crash also cancels the host's tasks. Their sleeps end at once from now on, so their retries would spin.
func (s *scene) crash(n int) {
	s.replica(n).host.Stop()
	s.node(n).crash(memfs.KeepAll)
}

func (s *scene) restart(n int) {
	s.t.Helper()
	s.crash(n)
	s.must(s.node(n).start())
	s.subscribe(n)
}
