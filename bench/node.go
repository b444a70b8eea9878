package main

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/bench/internal/load"
	"github.com/copycat-replication/copycat/bench/internal/measure"
	"github.com/copycat-replication/copycat/bench/internal/report"
)

// nodeVariable makes this program one node of a cluster of processes, told
// what to do by JSON lines on its standard input.
const nodeVariable = "COPYCAT_BENCH_NODE"

// What a node is asked, and answers. One request at a time.
type (
	nodeRequest struct {
		// Do is start, create, subscribe, status or stop; or load, whose answer does
		// not wait for its end; await, which does; or result, which stops the node, too.
		Do        string
		Start     *nodeStart
		Center    string // that the leader of a new structure is to be in; empty: any
		Structure string
		Plan      load.Plan
		Index     int // of the node among the plan's nodes
	}
	nodeStart struct {
		Config struct {
			Hostname, BindAddress, CopyCatDataDir, DataCenter, Rack string
			CopyCatPort, GossipPort                                 int
			PeersToContact                                          []string
		}
		LAN bool   // the profile of gossip; otherwise that for data centers
		Log string // level; empty: none
	}
	nodeAnswer struct {
		Error     string
		Structure string
		Status    nodeStatus
		Result    report.Result // after a stop, only its Errors
		// LeaderCenter is the data center of the structure's leader at the end of
		// a load; empty: there was none.
		LeaderCenter string
	}
	nodeStatus struct {
		Gossip       string // address
		Alive        int
		Role, Leader string
		Voters       []string
		Joint        bool
		Handed       uint64 // changes that the subscriber has
	}
)

// benchNode is the process's one node: a cluster whose others are elsewhere.
type benchNode struct {
	*cluster     // nil: the node has not been started
	index    int // among the plan's nodes
	stopped  bool

	ended         chan struct{} // closed: the load has, and what follows is of it; nil: there was none
	failed        error
	before, after measure.Usage // at both ends of the window
	peak          uint64        // of memory
	leader        string        // the data center that it was in at the end
}

// runNode answers until its input ends.
func runNode(in io.Reader, out io.Writer) int {
	n := &benchNode{}
	lines := bufio.NewScanner(in)
	lines.Buffer(nil, 1<<20)
	code := 0
	for lines.Scan() {
		var r nodeRequest
		var a nodeAnswer
		err := json.Unmarshal(lines.Bytes(), &r)
		if err == nil {
			err = n.do(&r, &a)
		}
		if err != nil {
			a.Error = err.Error()
		}
		if err := json.NewEncoder(out).Encode(&a); err != nil {
			code = 1
			break
		}
	}
	n.stop()
	return code
}

var (
	errNotStarted = errors.New("node has not been started")
	errNoLoad     = errors.New("node has had no load")
)

func (n *benchNode) do(r *nodeRequest, a *nodeAnswer) error {
	if r.Do == "start" {
		return n.start(r.Start)
	}
	if n.cluster == nil {
		return errNotStarted
	}
	switch r.Do {
	case "create":
		id, err := n.nodes[0].AllocateNewDataStructure(copycat.WithPreferredDataCenter(r.Center))
		if err != nil {
			return err
		}
		a.Structure = id.String()
		return nil
	case "subscribe":
		return n.subscribe(r)
	case "status":
		a.Status = n.status()
		return nil
	case "load":
		n.ended = make(chan struct{})
		go n.run()
		return nil
	case "await", "result":
		if n.ended == nil {
			return errNoLoad
		}
		if <-n.ended; n.failed != nil || r.Do == "await" {
			return n.failed
		}
		n.stop() // the consumers have no locks
		a.LeaderCenter, a.Result.Plan = n.leader, n.load.Plan()
		a.Result.Add(n.load.Outcome(), n.after.Since(n.before), n.after.At.Sub(n.before.At), n.peak)
		return nil
	case "stop":
		n.stop()
		if n.load != nil {
			a.Result.Errors = report.ErrorsOf(n.load.Outcome())
		}
		return nil
	}
	return fmt.Errorf("request %q is not known", r.Do)
}

func (n *benchNode) start(s *nodeStart) error {
	cfg := copycat.DefaultConfig()
	c := &s.Config
	cfg.Hostname, cfg.BindAddress, cfg.CopyCatPort, cfg.GossipPort = c.Hostname, c.BindAddress, c.CopyCatPort, c.GossipPort
	cfg.CopyCatDataDir, cfg.DataCenter, cfg.Rack, cfg.PeersToContact = c.CopyCatDataDir, c.DataCenter, c.Rack, c.PeersToContact
	if cfg.Profile = copycat.WAN; s.LAN {
		cfg.Profile = copycat.LAN
	}
	var err error
	if cfg.Logger, err = logger(s.Log, c.Rack); err != nil {
		return err
	}
	node, err := copycat.NewCopyCat(cfg)
	if err == nil {
		n.cluster = &cluster{nodes: []copycat.CopyCat{node}, done: make(chan struct{})}
	}
	return err
}

// logger writes a node's log of a level and above to stderr. Without a level it is nil,
// which stands for none.
func logger(level, node string) (*slog.Logger, error) {
	if level == "" {
		return nil, nil
	}
	var least slog.Level
	if err := least.UnmarshalText([]byte(level)); err != nil {
		return nil, fmt.Errorf("log: %w", err)
	}
	return slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: least})).With("node", node), nil
}

// subscribe takes part in a structure, as the plan's node number Index.
func (n *benchNode) subscribe(r *nodeRequest) error {
	id, err := copycat.ParseID(r.Structure)
	if err != nil {
		return err
	}
	n.load, n.index = load.New(r.Plan), r.Index
	n.load.Unwatched()
	n.ids, n.subs = []*copycat.ID{id}, make([]*subscriber, r.Plan.Seats())
	return n.cluster.subscribe(r.Index, 0)
}

func (n *benchNode) status() nodeStatus {
	st := n.nodes[0].Status()
	s := nodeStatus{Gossip: st.GossipAddress, Alive: alive(&st)}
	if len(n.ids) > 0 {
		x, _ := n.nodes[0].DataStructureStatus(n.ids[0])
		s.Role, s.Leader, s.Voters, s.Joint = x.Role, x.Leader, x.Voters, x.Joint
		s.Handed = n.load.Consumer(n.index, 0).Handed()
	}
	return s
}

// run loads the structure from this node alone, until the load ends or the process does.
func (n *benchNode) run() {
	defer close(n.ended)
	n.failed = n.load.Run(context.Background(), n, load.Hooks{
		Start: func() { n.before = measure.Read() },
		End: func() {
			n.after, n.peak = measure.Read(), measure.PeakMemory()
			n.leader = n.leaderCenter()
		},
	})
}

// leaderCenter finds where the leader is.
func (n *benchNode) leaderCenter() string {
	st, own := n.nodes[0].Status(), n.status()
	for _, x := range st.Nodes {
		if x.NodeID == own.Leader {
			return x.DataCenter
		}
	}
	return ""
}

// Leader puts the proposer here.
func (n *benchNode) Leader(int) (int, error) { return n.index, nil }

func (n *benchNode) stop() {
	if n.cluster != nil && !n.stopped {
		n.stopped = true
		_ = n.Close() // it returns no error
	}
}

// askTimeout bounds what a node may take for anything but a load.
const askTimeout = 2 * time.Minute
