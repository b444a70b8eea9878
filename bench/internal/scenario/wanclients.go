package scenario

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/copycat-replication/copycat/bench/internal/cli"
	"github.com/copycat-replication/copycat/bench/internal/compare"
	"github.com/copycat-replication/copycat/bench/internal/remote"
	"github.com/copycat-replication/copycat/bench/internal/report"
	"github.com/copycat-replication/copycat/bench/internal/wan"
)

// step is one state of the network. It lasts for -seconds.
type step struct {
	name string
	cut  [][2]int // from one data center to another; all other links work
}

const (
	// retryAfter is when a client gives up a call during steps, and makes the next one.
	retryAfter = time.Second
	// sharedKeys is how many keys all clients put and get.
	sharedKeys = 3
	// newNames is how many structures each client creates.
	newNames = 5
)

// client calls one node of a data center.
type client struct {
	node    *process
	epoch   time.Time // shared by all clients
	history []operation
}

// operation is a call that was made. It took place between began and ended, which count from the clients'
// epoch. Those include the way to the node, so its latency is Took.
type operation struct {
	remote.Call
	remote.Reply
	began, ended time.Duration
}

// do makes the client's next call. An error is one of the harness: that of the call is in the history.
func (c *client) do(op remote.Op, timeout time.Duration) (*operation, error) {
	n := len(c.history)
	call := remote.Call{Op: op, Key: fmt.Sprint("shared/", n/2%sharedKeys), Timeout: timeout}
	switch op {
	case remote.OpPut:
		call.Value = fmt.Sprint(c.node.center, "/", n)
	case remote.OpLock, remote.OpOpen:
		call.Key = fmt.Sprint(c.node.center, "/", op, "/", n)
	}
	return c.send(call)
}

// send makes a call, and adds it to the history.
func (c *client) send(call remote.Call) (*operation, error) {
	began := time.Since(c.epoch)
	a, err := c.node.ask(&remote.Request{Do: remote.DoCall, Call: call})
	if err != nil {
		return nil, err
	}
	c.history = append(c.history, operation{call, a.Reply, began, time.Since(c.epoch)})
	return &c.history[len(c.history)-1], nil
}

// runClients measures a case with a client in each data center, and fills the result.
func (r *wanRun) runClients(ctx context.Context) (err error) {
	if _, err := r.nodes.askAll(func(int) *remote.Request { return &remote.Request{Do: remote.DoOpen} }); err != nil {
		return err
	}
	if _, err := r.nodes.bringLead(ctx, r.bed.layout[0].name); err != nil {
		return err
	}
	if r.term, err = r.nodes.term(); err != nil {
		return err
	}
	nodes, err := r.clientNodes()
	if err != nil {
		return err
	}
	var clients []*client
	epoch := time.Now()
	for _, node := range nodes {
		clients = append(clients, &client{node: node, epoch: epoch})
	}
	r.bed.resetCounters()
	measure := r.latencies
	switch {
	case len(r.steps) > 0:
		measure = r.pauses
	case r.reads:
		measure = r.fixedRate
	case r.callers:
		measure = r.overlapping
	}
	if err := measure(ctx, clients); err != nil {
		return err
	}
	var all []operation
	for _, c := range clients {
		all = append(all, c.history...)
	}
	if r.result.Checked, err = checkLinearizable(all); err != nil {
		return err
	}
	o := outcome{Result: report.Result{System: r.o.system.name, Plan: r.plan}}
	if o.term, err = r.nodes.term(); err != nil {
		return err
	}
	return r.take(&o)
}

// clientNodes chooses a node in each data center.
func (r *wanRun) clientNodes() (nodes []*process, _ error) {
	candidates := r.nodes.nodes
	if r.callers && compare.IsCopyCat(r.o.system.name) {
		var err error
		if candidates, err = r.nodes.learners(); err != nil {
			return nil, err
		}
	}
	for _, s := range r.bed.layout {
		at := slices.IndexFunc(candidates, func(n *process) bool { return n.center == s.name })
		if at < 0 {
			return nil, errAllVote
		}
		nodes = append(nodes, candidates[at])
	}
	return nodes, nil
}

// latencies measures each kind of call from one data center at a time. The window is shared among them.
func (r *wanRun) latencies(ctx context.Context, clients []*client) error {
	ops := []remote.Op{remote.OpPut, remote.OpGet, remote.OpLock, remote.OpOpen}
	timed := len(ops) - 1 // names are opened a fixed number of times
	if r.quick {
		ops, timed = ops[:2], 2
	}
	share := time.Duration(r.plan.Seconds * float64(time.Second) / float64(len(clients)*timed))
	for _, op := range ops {
		_, _ = fmt.Fprintf(r.stderr, "timing %s in each data center\n", op)
		row := siteRow{Figure: string(op) + ", median"}
		for _, c := range clients {
			took, err := c.repeat(ctx, op, share)
			if err != nil {
				return err
			}
			if len(took) > 0 {
				row.Milliseconds = append(row.Milliseconds, report.Median(took))
			}
		}
		if len(row.Milliseconds) == len(clients) {
			r.addLatencies(op, row)
		}
	}
	return nil
}

// addLatencies adds a row to the result, with its limits. The leader is in the first data center.
func (r *wanRun) addLatencies(op remote.Op, row siteRow) {
	sites, limits := r.bed.layout, siteRow{Figure: row.Figure}
	for center := range row.Milliseconds {
		var least time.Duration
		switch {
		case op == remote.OpPut:
			least = sites.commit(center, 0)
		case op == remote.OpLock:
			least = 2 * sites.commit(center, 0)
		case op == remote.OpGet && r.readDelay == 0:
			least = sites.read(center, 0)
		}
		limits.Milliseconds = append(limits.Milliseconds, milliseconds(least))
	}
	w := r.result
	w.Limits = cmp.Or(w.Limits, &report.Limits{})
	w.Sites, w.Limits.Sites = append(w.Sites, row), append(w.Limits.Sites, limits)
}

// repeat makes newNames calls, and but for OpOpen more until d has passed. It returns their sorted
// latencies in milliseconds; none if the system lacks the call.
func (c *client) repeat(ctx context.Context, op remote.Op, d time.Duration) (took []float64, _ error) {
	for end := time.Now().Add(d); ctx.Err() == nil && (len(took) < newNames || op != remote.OpOpen && time.Now().Before(end)); {
		o, err := c.do(op, askTimeout)
		switch {
		case err != nil || o.Unsupported:
			return nil, err
		case o.Failure != "":
			return nil, fmt.Errorf("%s in %s: %s", op, c.node.center, o.Failure)
		}
		took = append(took, milliseconds(o.Took))
	}
	slices.Sort(took)
	return took, context.Cause(ctx)
}

// pauses has all clients put and get in turn while the steps are played.
func (r *wanRun) pauses(ctx context.Context, clients []*client) error {
	calling, stop := context.WithCancel(ctx)
	errs := make([]error, len(clients))
	var running sync.WaitGroup
	for i, c := range clients {
		running.Go(func() { errs[i] = c.putAndGet(calling) })
	}
	marks, err := r.play(ctx, clients[0].epoch)
	stop()
	running.Wait()
	if err := errors.Join(append(errs, err)...); err != nil {
		return err
	}
	for i, s := range r.steps {
		row := siteRow{Figure: s.name + ", longest pause"}
		for _, c := range clients {
			pause := max(longestPause(c.history, remote.OpPut, marks[i], marks[i+1]), longestPause(c.history, remote.OpGet, marks[i], marks[i+1]))
			row.Milliseconds = append(row.Milliseconds, milliseconds(pause))
		}
		r.result.Sites = append(r.result.Sites, row)
	}
	return nil
}

func (c *client) putAndGet(ctx context.Context) error {
	for i := 0; ctx.Err() == nil; i++ {
		o, err := c.do([]remote.Op{remote.OpPut, remote.OpGet}[i%2], retryAfter)
		if err != nil {
			return err
		}
		if o.Failure != "" {
			_ = cli.Pause(ctx, look.Seconds()) // some calls fail at once
		}
	}
	return nil
}

// play applies the steps after a warm-up. It returns when each began, and when the last one ended.
func (r *wanRun) play(ctx context.Context, epoch time.Time) (marks []time.Duration, _ error) {
	if err := cli.Pause(ctx, r.plan.Warmup); err != nil {
		return nil, err
	}
	links := r.network(wan.Auto, false).Link
	for _, s := range r.steps {
		_, _ = fmt.Fprintf(r.stderr, "%s, for %.0f s\n", s.name, r.plan.Seconds)
		marks = append(marks, time.Since(epoch))
		for from := range r.rtt {
			for to := range r.rtt {
				link := links(from, to)
				link.Cut = slices.Contains(s.cut, [2]int{from, to})
				r.bed.net.Set(from, to, link)
			}
		}
		if err := cli.Pause(ctx, r.plan.Seconds); err != nil {
			return nil, err
		}
	}
	return append(marks, time.Since(epoch)), nil
}

// longestPause is the longest time between from and to in which no call of a kind succeeded.
func longestPause(history []operation, op remote.Op, from, to time.Duration) (longest time.Duration) {
	for _, o := range history {
		if o.Op == op && o.Failure == "" && o.ended > from && o.ended < to {
			longest, from = max(longest, o.ended-from), o.ended
		}
	}
	return max(longest, to-from)
}

func milliseconds(d time.Duration) float64 { return d.Seconds() * 1e3 }
func microseconds(d time.Duration) float64 { return d.Seconds() * 1e6 }
