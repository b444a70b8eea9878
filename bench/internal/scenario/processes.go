package scenario

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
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
	cmd    *exec.Cmd
	in     io.WriteCloser
	lines  *bufio.Scanner
	asking sync.Mutex // held from a request to its answer
}

// processes are the nodes of a cluster.
type processes struct {
	nodes  []*process
	stderr io.Writer // theirs
}

var (
	errNodeGone = errors.New("node's process has ended")
	errNoLeader = errors.New("no node leads the structure")
	errBadRun   = errors.New("proposals have failed, were lost or came out of order")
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

// launch says how a cluster is started.
type launch struct {
	command      []string
	plan         load.Plan
	dir          string
	nodes        []remote.Node
	leaderCenter string                            // empty: any
	start        func(node int, _ *exec.Cmd) error // as exec.Cmd.Start
}

// launch starts all nodes, and returns the one that leads.
func (c *processes) launch(ctx context.Context, l launch) (leader *process, err error) {
	for i, n := range l.nodes {
		if err := os.Mkdir(filepath.Join(l.dir, n.Name), 0o750); err != nil {
			return nil, err
		}
		if err := c.start(ctx, &l, i); err != nil {
			return nil, fmt.Errorf("node %s: %w", n.Name, err)
		}
	}
	_, err = c.askAll(func(i int) *remote.Request {
		place := remote.Place{Self: i, Dir: filepath.Join(l.dir, l.nodes[i].Name), Nodes: l.nodes, LeaderCenter: l.leaderCenter}
		return &remote.Request{Do: remote.DoJoin, Plan: l.plan, Place: &place}
	})
	if err != nil {
		return nil, err
	}
	return c.bringLead(ctx, l.leaderCenter)
}

// start starts the process of a node.
func (c *processes) start(ctx context.Context, l *launch, i int) (err error) {
	n := &process{name: l.nodes[i].Name, center: l.nodes[i].Center, cmd: exec.CommandContext(ctx, l.command[0], l.command[1:]...)}
	n.cmd.Env, n.cmd.Stderr = append(os.Environ(), remote.Variable+"=1"), c.stderr
	if n.in, err = n.cmd.StdinPipe(); err != nil {
		return err
	}
	out, err := n.cmd.StdoutPipe()
	if err != nil {
		return err
	}
	if err := l.start(i, n.cmd); err != nil {
		return err
	}
	c.nodes = append(c.nodes, n)
	n.lines = bufio.NewScanner(out)
	n.lines.Buffer(nil, 16<<20)
	return nil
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
	if a.Error != "" {
		return nil, fmt.Errorf("node %s: %s: %s", n.name, r.Do, a.Error)
	}
	return &a, nil
}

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
		_ = n.cmd.Process.Kill() // an error says that it has ended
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
	lost, allLost := make(map[*process]uint64), uint64(0)
	for _, n := range proposers {
		a, err := n.ask(&remote.Request{Do: remote.DoAwait})
		if err != nil {
			return nil, err
		}
		lost[n], allLost = a.Lost, allLost+a.Lost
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
	if err := c.catchUp(ctx); err != nil {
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
// that is left behind costs the others nothing.
func (c *processes) catchUp(ctx context.Context) error {
	began := time.Now()
	most, err := c.most(func(s *remote.Status) uint64 { return s.Handed })
	if err != nil {
		return err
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

// handOverTime is how long a leader gets to hand over before it is asked again: an election time-out of most systems.
const handOverTime = time.Second

// bringLead waits for a leader: in a data center, if one is given.
func (c *processes) bringLead(ctx context.Context, center string) (*process, error) {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	var asked time.Time
	var refused error // as by one that has just ceased to lead: it matters only if nothing comes of it all
	for {
		leader, err := c.leader()
		if err != nil {
			return nil, err
		}
		if leader != nil && (center == "" || leader.center == center) {
			// Not every system tells when the others know of it, and takes proposals only then.
			return leader, cli.Pause(ctx, time.Until(asked.Add(handOverTime)).Seconds())
		}
		if leader != nil && time.Since(asked) >= handOverTime {
			to := slices.IndexFunc(c.nodes, func(n *process) bool { return n.center == center })
			_, refused = leader.ask(&remote.Request{Do: remote.DoHandOver, To: to})
			asked = time.Now()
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
	if err := n.cmd.Process.Kill(); err != nil {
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
		_ = n.cmd.Wait() // how it ended shows in its answers
	}
}
