package main

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/copycat-replication/copycat/bench/internal/cli"
	"github.com/copycat-replication/copycat/bench/internal/load"
	"github.com/copycat-replication/copycat/bench/internal/report"
)

// process is a node in a process of its own, as the harness sees it.
type process struct {
	name   string
	center int // index of its data center
	cmd    *exec.Cmd
	in     io.WriteCloser
	lines  *bufio.Scanner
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

// start starts a node, by a function like exec.Cmd.Start.
func (c *processes) start(ctx context.Context, name string, center int, by func(*exec.Cmd) error, s *nodeStart) error {
	self, err := os.Executable()
	if err != nil {
		return err
	}
	n := &process{name: name, center: center, cmd: exec.CommandContext(ctx, self)}
	n.cmd.Env, n.cmd.Stderr = append(os.Environ(), nodeVariable+"=1"), c.stderr
	if n.in, err = n.cmd.StdinPipe(); err != nil {
		return err
	}
	out, err := n.cmd.StdoutPipe()
	if err != nil {
		return err
	}
	if err := by(n.cmd); err != nil {
		return fmt.Errorf("node %s: %w", name, err)
	}
	c.nodes = append(c.nodes, n)
	n.lines = bufio.NewScanner(out)
	n.lines.Buffer(nil, 16<<20)
	_, err = n.ask(&nodeRequest{Do: "start", Start: s})
	return err
}

// ask sends a request and waits for its answer.
func (n *process) ask(r *nodeRequest) (*nodeAnswer, error) {
	if err := json.NewEncoder(n.in).Encode(r); err != nil {
		return nil, fmt.Errorf("node %s: %s: %w: %w", n.name, r.Do, errNodeGone, err)
	}
	if !n.lines.Scan() {
		return nil, errors.Join(fmt.Errorf("node %s: %s: %w", n.name, r.Do, errNodeGone), n.lines.Err())
	}
	var a nodeAnswer
	if err := json.Unmarshal(n.lines.Bytes(), &a); err != nil {
		return nil, fmt.Errorf("node %s: %s: answer %q: %w", n.name, r.Do, n.lines.Text(), err)
	}
	if a.Error != "" {
		return nil, fmt.Errorf("node %s: %s: %s", n.name, r.Do, a.Error)
	}
	return &a, nil
}

// askAll asks all nodes at the same moment.
func (c *processes) askAll(request func(i int) *nodeRequest) ([]nodeAnswer, error) {
	answers, errs := make([]nodeAnswer, len(c.nodes)), make([]error, len(c.nodes))
	var asking sync.WaitGroup
	for i, n := range c.nodes {
		asking.Go(func() {
			a, err := n.ask(request(i))
			if err == nil {
				answers[i] = *a
			}
			errs[i] = err
		})
	}
	asking.Wait()
	return answers, errors.Join(errs...)
}

func (c *processes) statuses() ([]nodeStatus, error) {
	answers, err := c.askAll(func(int) *nodeRequest { return &nodeRequest{Do: "status"} })
	all := make([]nodeStatus, len(answers))
	for i := range answers {
		all[i] = answers[i].Status
	}
	return all, err
}

// await looks at all nodes until each of them satisfies cond.
func (c *processes) await(ctx context.Context, what string, cond func(*nodeStatus) bool) error {
	late, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	for {
		all, err := c.statuses()
		if err != nil {
			return err
		}
		if !slices.ContainsFunc(all, func(s nodeStatus) bool { return !cond(&s) }) {
			return nil
		}
		if err := cli.Pause(late, look.Seconds()); err != nil {
			said := make([]string, len(all))
			for i, s := range all {
				said[i] = fmt.Sprintf("%s sees %d of %d nodes, leader %q, %d voters, %d changes", c.nodes[i].name, s.Alive, len(all), s.Leader, len(s.Voters), s.Handed)
			}
			return fmt.Errorf("waited for %s: %w; %s", what, err, strings.Join(said, "; "))
		}
	}
}

// without is the cluster less some of its nodes.
func (c *processes) without(gone func(*process) bool) *processes {
	return &processes{nodes: slices.DeleteFunc(slices.Clone(c.nodes), gone), stderr: c.stderr}
}

// finish waits until the proposers' loads are over and every node's subscriber has all changes, and then stops
// all nodes: none before, since a quorum is needed until then. It returns the result of the proposer that was
// longest without commits, with what went wrong at any node, and that proposer.
func (c *processes) finish(ctx context.Context, proposers ...*process) (longest *nodeAnswer, of *process, err error) {
	for _, n := range proposers {
		if _, err := n.ask(&nodeRequest{Do: "await"}); err != nil {
			return nil, nil, err
		}
	}
	if err := c.catchUp(ctx); err != nil {
		return nil, nil, err
	}
	var errs report.Errors
	for _, n := range c.nodes {
		do := "stop"
		if slices.Contains(proposers, n) {
			do = "result"
		}
		a, err := n.ask(&nodeRequest{Do: do})
		if err != nil {
			return nil, nil, err
		}
		errs.Merge(a.Result.Errors)
		if do == "result" && (longest == nil || a.Result.Silence > longest.Result.Silence) {
			longest, of = a, n
		}
	}
	longest.Result.Errors = errs
	return longest, of, nil
}

// catchUp waits until all subscribers have what any has, and says how long that took: a follower
// that is left behind costs the others nothing.
func (c *processes) catchUp(ctx context.Context) error {
	began := time.Now()
	most, err := c.most(func(s *nodeStatus) uint64 { return s.Handed })
	if err != nil {
		return err
	}
	if err := c.await(ctx, fmt.Sprintf("all subscribers to have %d changes", most), func(s *nodeStatus) bool { return s.Handed >= most }); err != nil {
		return err
	}
	fmt.Fprintf(c.stderr, "all subscribers had all changes %.1f s after the load\n", time.Since(began).Seconds())
	return nil
}

// most is the greatest figure of any node.
func (c *processes) most(figure func(*nodeStatus) uint64) (n uint64, err error) {
	all, err := c.statuses()
	for i := range all {
		n = max(n, figure(&all[i]))
	}
	return n, err
}

// awaitAll waits until all nodes see all.
func (c *processes) awaitAll(ctx context.Context) error {
	return c.await(ctx, "all nodes to see all", func(s *nodeStatus) bool { return s.Alive == len(c.nodes) })
}

// subscribe creates a structure, has all nodes subscribe to it, and returns the one
// that leads it: in a data center, if one is given.
func (c *processes) subscribe(ctx context.Context, plan load.Plan, center string) (leader *process, err error) {
	a, err := c.nodes[0].ask(&nodeRequest{Do: "create", Center: center})
	if err != nil {
		return nil, err
	}
	if _, err := c.askAll(func(i int) *nodeRequest {
		return &nodeRequest{Do: "subscribe", Structure: a.Structure, Plan: plan, Index: i}
	}); err != nil {
		return nil, err
	}
	err = c.await(ctx, "a leader and its voters", func(s *nodeStatus) bool {
		return s.Leader != "" && len(s.Voters) >= min(3, len(c.nodes)) && !s.Joint
	})
	if err != nil {
		return nil, err
	}
	late, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	for {
		all, err := c.statuses()
		if err != nil {
			return nil, err
		}
		at := slices.IndexFunc(all, func(s nodeStatus) bool { return s.Role == "leader" })
		if at >= 0 && (center == "" || center == centerName(c.nodes[at].center)) {
			return c.nodes[at], nil
		}
		if err := cli.Pause(late, look.Seconds()); err != nil {
			return nil, fmt.Errorf("%w %s: %w", errNoLeader, center, err)
		}
	}
}

// leads returns an error if a node leads the structure no more.
func (n *process) leads() error {
	a, err := n.ask(&nodeRequest{Do: "status"})
	if err == nil && a.Status.Role != "leader" {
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
	late := time.AfterFunc(askTimeout, func() {
		for _, n := range c.nodes {
			_ = n.cmd.Process.Kill() // an error says that it has ended
		}
	})
	defer late.Stop()
	for _, n := range c.nodes {
		_ = n.cmd.Wait() // how it ended shows in its answers
	}
}
