package scenario

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/copycat-replication/copycat/bench/internal/cli"
	"github.com/copycat-replication/copycat/bench/internal/load"
	"github.com/copycat-replication/copycat/bench/internal/remote"
	"github.com/copycat-replication/copycat/bench/internal/report"
)

// process is a node in a process of its own, as the harness sees it.
type process struct {
	name   string
	center string
	child  *remote.Child
	in     io.WriteCloser
	lines  *bufio.Scanner
	asking sync.Mutex // held from a request to its answer
}

// processes are the nodes of a cluster.
type processes struct {
	nodes  []*process
	stderr io.Writer // for progress

	launched  launch
	protected bool   // all nodes have said that they use the credentials
	lost      uint64 // proposals of processes that were restarted since
}

var (
	errNodeGone = errors.New("node's process has ended")
	errNoLeader = errors.New("no node leads the structure")
)

// spare is how long a run may take beyond its window and warm-up. After that its
// processes are killed, so that one that hangs does not hold up what comes after it.
const spare = 10 * time.Minute

func limit(ctx context.Context, p load.Plan) (context.Context, context.CancelFunc) {
	return context.WithTimeout(ctx, spare+time.Duration((p.Warmup+p.Seconds)*float64(time.Second)))
}

// askTimeout bounds the wait for a leader, for subscribers that are behind, and for the end of a process.
const askTimeout = 2 * time.Minute

// look is the pause between two polls of the nodes' status.
const look = 20 * time.Millisecond

// starter starts the process of a node. Starting a node again keeps its files.
type starter func(ctx context.Context, node int) (*remote.Child, error)

// startHere starts nodes on this machine, with their files under dir. It calls start in place of exec.Cmd.Start.
func startHere(command []string, dir string, stderr io.Writer, start func(node int, _ *exec.Cmd) error) starter {
	return func(ctx context.Context, node int) (*remote.Child, error) {
		own := filepath.Join(dir, fmt.Sprint("node", node))
		return remote.StartChild(ctx, command, own, stderr, func(cmd *exec.Cmd) error { return start(node, cmd) })
	}
}

// launch says how a cluster is started.
type launch struct {
	plan  load.Plan
	place remote.Place // without Self and Dir
	start starter
}

// launch starts all nodes, and returns the one that leads.
func (c *processes) launch(ctx context.Context, l launch) (leader *process, err error) {
	c.launched = l
	for i := range l.place.Nodes {
		n, err := c.start(ctx, i)
		if err != nil {
			return nil, err
		}
		c.nodes = append(c.nodes, n)
	}
	answers, err := c.askAll(c.joinRequest)
	if err != nil {
		return nil, err
	}
	c.protected = !slices.ContainsFunc(answers, func(a remote.Answer) bool { return !a.Protected })
	return c.bringLead(ctx, cmp.Or(l.place.LeaderCenter, l.place.FirstLeader))
}

// start starts the process of a node.
func (c *processes) start(ctx context.Context, i int) (*process, error) {
	node := c.launched.place.Nodes[i]
	child, err := c.launched.start(ctx, i)
	if err != nil {
		return nil, fmt.Errorf("node %s: %w", node.Name, err)
	}
	n := &process{name: node.Name, center: node.Center, child: child, in: child.In, lines: bufio.NewScanner(child.Out)}
	n.lines.Buffer(nil, 16<<20)
	return n, nil
}

func (c *processes) joinRequest(i int) *remote.Request {
	place := c.launched.place
	place.Self, place.Dir = i, c.nodes[i].child.Dir
	return &remote.Request{Do: remote.DoJoin, Plan: c.launched.plan, Place: &place}
}

// ask sends a request and waits for its answer.
func (n *process) ask(r *remote.Request) (*remote.Answer, error) {
	n.asking.Lock()
	defer n.asking.Unlock()
	if err := json.NewEncoder(n.in).Encode(r); err != nil {
		return nil, fmt.Errorf("node %s: %s: %w: %w", n.name, r.Do, errNodeGone, err)
	}
	if !n.lines.Scan() {
		return nil, errors.Join(fmt.Errorf("node %s: %s: %w", n.name, r.Do, errNodeGone), n.lines.Err())
	}
	var a remote.Answer
	if err := json.Unmarshal(n.lines.Bytes(), &a); err != nil {
		return nil, fmt.Errorf("node %s: %s: answer %q: %w", n.name, r.Do, n.lines.Text(), err)
	}
	if a.Unsupported {
		return nil, fmt.Errorf("node %s: %s: %w", n.name, r.Do, unsupportedError(a.Error))
	}
	if a.Error == remote.UnknownRequest(r.Do).Error() {
		return nil, fmt.Errorf("node %s: %s: its program is older than this harness; build it again, or give -system a release's commit", n.name, a.Error)
	}
	if a.Error != "" {
		return nil, fmt.Errorf("node %s: %s: %s", n.name, r.Do, a.Error)
	}
	return &a, nil
}

// unsupportedError is a load.ErrUnsupported that has come from another process, with its text.
type unsupportedError string

func (e unsupportedError) Error() string { return string(e) }
func (e unsupportedError) Unwrap() error { return load.ErrUnsupported }

// askAll asks all nodes at the same moment. If one fails, all are killed: the others may be waiting for it.
func (c *processes) askAll(request func(i int) *remote.Request) ([]remote.Answer, error) {
	answers := make([]remote.Answer, len(c.nodes))
	var asking sync.WaitGroup
	var failing sync.Once
	var failed error
	for i, n := range c.nodes {
		asking.Go(func() {
			a, err := n.ask(request(i))
			if err != nil {
				failing.Do(func() { failed = err; c.killAll() })
				return
			}
			answers[i] = *a
		})
	}
	asking.Wait()
	return answers, failed
}

func (c *processes) killAll() {
	for _, n := range c.nodes {
		_ = n.child.Kill() // an error says that it has ended
	}
}

func (c *processes) statuses() ([]remote.Status, error) {
	answers, err := c.askAll(func(int) *remote.Request { return &remote.Request{Do: remote.DoStatus} })
	all := make([]remote.Status, len(answers))
	for i := range answers {
		all[i] = answers[i].Status
	}
	return all, err
}

// await looks at all nodes until each of them satisfies cond.
func (c *processes) await(ctx context.Context, what string, cond func(*remote.Status) bool) error {
	late, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	for {
		all, err := c.statuses()
		if err != nil {
			return err
		}
		if !slices.ContainsFunc(all, func(s remote.Status) bool { return !cond(&s) }) {
			return nil
		}
		if err := cli.Pause(late, look.Seconds()); err != nil {
			said := make([]string, len(all))
			for i, s := range all {
				said[i] = fmt.Sprintf("%s has %d changes", c.nodes[i].name, s.Handed)
			}
			return fmt.Errorf("waited for %s: %w; %s", what, err, strings.Join(said, "; "))
		}
	}
}

// without is the cluster less some of its nodes.
func (c *processes) without(gone func(*process) bool) *processes {
	return &processes{nodes: slices.DeleteFunc(slices.Clone(c.nodes), gone), stderr: c.stderr}
}

// outcome is what a run of a cluster has come to.
type outcome struct {
	report.Result                // of the proposer that was longest without commits, with what went wrong at any node
	proposer      *process       // that one
	leaderCenter  string         // at the end of the load; empty: nobody led
	term          uint64         // the highest of any node at the end of the load
	parts         []*report.Part // of the proposers
}

// finish waits until the proposers' loads are over and every node's subscriber has all changes, and then stops
// all nodes: none before, since a quorum is needed until then.
func (c *processes) finish(ctx context.Context, proposers ...*process) (*outcome, error) {
	lost, allLost := make(map[*process]uint64), c.lost
	var acknowledged uint64
	for _, n := range proposers {
		a, err := n.ask(&remote.Request{Do: remote.DoAwait})
		if err != nil {
			return nil, err
		}
		lost[n], allLost = a.Lost, allLost+a.Lost
		acknowledged += a.Sent - min(a.Sent, a.Lost)
	}
	var o outcome
	if leader, err := c.leader(); err != nil {
		return nil, err
	} else if leader != nil {
		o.leaderCenter = leader.center
	}
	var err error
	if o.term, err = c.term(); err != nil {
		return nil, err
	}
	if err := c.catchUp(ctx, acknowledged); err != nil {
		return nil, err
	}
	answers, err := c.askAll(func(i int) *remote.Request {
		return &remote.Request{Do: remote.DoStop, Lost: allLost - lost[c.nodes[i]]}
	})
	if err != nil {
		return nil, err
	}
	var errs report.Errors
	for i, n := range c.nodes {
		r := &answers[i].Result
		errs.Merge(r.Errors)
		if part := answers[i].Part; part != nil {
			o.parts = append(o.parts, part)
		}
		if slices.Contains(proposers, n) && (o.proposer == nil || r.Silence > o.Silence) {
			o.Result, o.proposer = *r, n
		}
	}
	o.Errors = errs
	return &o, nil
}

// catchUp waits until all subscribers have what any has, and says how long that took: a follower
// that is left behind costs the others nothing. A system may acknowledge a change before any subscriber has it, so
// the subscribers must also reach the acknowledged count, unless the system runs without subscribers.
func (c *processes) catchUp(ctx context.Context, acknowledged uint64) error {
	began := time.Now()
	most, err := c.most(func(s *remote.Status) uint64 { return s.Handed })
	if err != nil {
		return err
	}
	if most > 0 {
		most = max(most, acknowledged)
	}
	if err := c.await(ctx, fmt.Sprintf("all subscribers to have %d changes", most), func(s *remote.Status) bool { return s.Handed >= most }); err != nil {
		return err
	}
	fmt.Fprintf(c.stderr, "all subscribers had all changes %.1f s after the load\n", time.Since(began).Seconds())
	return nil
}

// most is the greatest figure of any node.
func (c *processes) most(figure func(*remote.Status) uint64) (n uint64, err error) {
	all, err := c.statuses()
	for i := range all {
		n = max(n, figure(&all[i]))
	}
	return n, err
}

// term is the highest Raft term of any node; 0: the system does not report it.
func (c *processes) term() (uint64, error) {
	return c.most(func(s *remote.Status) uint64 { return s.Term })
}

// leader is a node that leads; nil: none does.
func (c *processes) leader() (*process, error) {
	all, err := c.statuses()
	if at := slices.IndexFunc(all, func(s remote.Status) bool { return s.Leads }); err == nil && at >= 0 {
		return c.nodes[at], nil
	}
	return nil, err
}

// learners are the nodes without a vote.
func (c *processes) learners() (nodes []*process, _ error) {
	all, err := c.statuses()
	for i, s := range all {
		if s.Learner {
			nodes = append(nodes, c.nodes[i])
		}
	}
	return nodes, err
}

// handOverTime is how long a leader gets to hand over before it is asked again: an election time-out of most systems.
const handOverTime = time.Second

// bringLead waits until each structure has a leader: in a data center, if one is given. It returns that of the first.
func (c *processes) bringLead(ctx context.Context, center string) (*process, error) {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	to := slices.IndexFunc(c.nodes, func(n *process) bool { return n.center == center })
	var asked time.Time
	var refused error // as by one that has just ceased to lead: it matters only if nothing comes of it all
	for {
		leaders, err := c.leaders(ctx, c.launched.plan.Structures)
		if err != nil {
			return nil, errors.Join(err, refused)
		}
		astray := slices.IndexFunc(leaders, func(node int) bool { return center != "" && c.nodes[node].center != center })
		if astray < 0 {
			// Not every system tells when the others know of it, and takes proposals only then.
			return c.nodes[leaders[0]], cli.Pause(ctx, time.Until(asked.Add(handOverTime)).Seconds())
		}
		if time.Since(asked) >= handOverTime {
			_, err := c.nodes[leaders[astray]].ask(&remote.Request{Do: remote.DoHandOver, Structure: astray, To: to})
			if !errors.Is(err, load.ErrUnsupported) { // else the system moves its leaders by itself
				refused, asked = err, time.Now()
			}
		}
		if err := cli.Pause(ctx, look.Seconds()); err != nil {
			return nil, errors.Join(fmt.Errorf("%w %s: %w", errNoLeader, center, err), refused)
		}
	}
}

// leads returns an error if a node leads the structure no more.
func (n *process) leads() error {
	a, err := n.ask(&remote.Request{Do: remote.DoStatus})
	if err == nil && !a.Status.Leads {
		err = fmt.Errorf("%w that led it before the load; try again", errNoLeader)
	}
	return err
}

// kill ends the leader's process with SIGKILL.
func (n *process) kill() error {
	if err := n.child.Kill(); err != nil {
		return fmt.Errorf("kill the leader: %w", err)
	}
	return nil
}

// close ends the processes: they stop when their input ends, and are killed when
// they do not.
func (c *processes) close() {
	for _, n := range c.nodes {
		_ = n.in.Close()
	}
	late := time.AfterFunc(askTimeout, c.killAll)
	defer late.Stop()
	for _, n := range c.nodes {
		_ = n.child.Wait() // how it ended shows in its answers
	}
}
