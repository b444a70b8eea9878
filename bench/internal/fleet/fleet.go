package fleet

import (
	"context"
	"fmt"
	"io"
	"net/rpc"
	"net/rpc/jsonrpc"
	"os/exec"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/copycat-replication/copycat/bench/internal/remote"
	"github.com/copycat-replication/copycat/bench/internal/report"
)

const (
	// storageNodes is also the number of data centers.
	storageNodes = 3
	// startsAtOnce bounds the pods that join at the same time.
	startsAtOnce = 8
)

// fleet is one cluster of processes.
type fleet struct {
	program, dir string
	credentials  *remote.Credentials
	stderr       io.Writer

	all, storage, pods []*process
	peers              []string
	figures            report.Fleet
}

// process is a node's process, with the client of its Node service.
type process struct {
	client *rpc.Client
	child  *remote.Child
	place  Place
	before Reading // at the start of the idle window
}

func (p *process) call(method string, request, answer any) error {
	if err := p.client.Call("Node."+method, request, answer); err != nil {
		return fmt.Errorf("%s: %s: %w", p.place.Name, method, err)
	}
	return nil
}

// spawn starts a process, whose node has yet to join.
func (f *fleet) spawn(ctx context.Context, pod bool) (*process, error) {
	number := len(f.all)
	name := fmt.Sprintf("n%d.fleet.test", number)
	child, err := remote.StartChild(ctx, []string{f.program, "fleet", "-node"}, filepath.Join(f.dir, name), f.stderr, (*exec.Cmd).Start)
	if err != nil {
		return nil, err
	}
	p := &process{client: jsonrpc.NewClient(pipes{child.Out, child.In}), child: child, place: Place{
		Dir: child.Dir, Name: name, DataCenter: fmt.Sprint("site", number%storageNodes+1), Pod: pod, Peers: f.peers, Credentials: f.credentials,
	}}
	f.all = append(f.all, p)
	return p, nil
}

// add starts one node, and waits until it has joined.
func (f *fleet) add(ctx context.Context, pod bool) (p *process, joined Joined, err error) {
	if p, err = f.spawn(ctx, pod); err == nil {
		err = p.call("Join", p.place, &joined)
	}
	return p, joined, err
}

// start forms the cluster.
func (f *fleet) start(ctx context.Context) error {
	for range storageNodes {
		p, joined, err := f.add(ctx, false)
		if err != nil {
			return err
		}
		f.storage, f.peers = append(f.storage, p), append(f.peers, joined.Address)
	}
	if err := f.storage[storageNodes-1].call("AwaitHealth", struct{}{}, nil); err != nil {
		return err
	}
	var joins errgroup.Group
	joins.SetLimit(startsAtOnce)
	for range f.figures.Pods {
		p, err := f.spawn(ctx, true)
		if err != nil {
			return err
		}
		f.pods = append(f.pods, p)
		joins.Go(func() error { return p.call("Join", p.place, nil) })
	}
	return joins.Wait()
}

// beginIdle starts the window in which the idle costs are counted.
func (f *fleet) beginIdle() error {
	for _, p := range f.all {
		if err := p.call("Read", struct{}{}, &p.before); err != nil {
			return err
		}
	}
	return nil
}

// endIdle records the mean of the pods, and the maximum of the storage nodes.
func (f *fleet) endIdle() (err error) {
	mean := func(all []float64) (sum float64) {
		for _, x := range all {
			sum += x
		}
		return sum / float64(len(all))
	}
	if f.figures.Pod, err = idleCosts(f.pods, mean); err != nil {
		return err
	}
	f.figures.Storage, err = idleCosts(f.storage, slices.Max[[]float64])
	return err
}

func idleCosts(nodes []*process, combine func([]float64) float64) (report.FleetNode, error) {
	var sockets, dials, sent, cpu, memory []float64
	for _, p := range nodes {
		var now Reading
		if err := p.call("Read", struct{}{}, &now); err != nil {
			return report.FleetNode{}, err
		}
		window := now.Usage.At.Sub(p.before.Usage.At)
		sockets = append(sockets, float64(now.Sockets))
		dials = append(dials, float64(now.Dials-p.before.Dials)/window.Minutes())
		sent = append(sent, float64(now.Sent-p.before.Sent)/window.Seconds())
		cpu = append(cpu, 100*(now.Usage.CPU()-p.before.Usage.CPU()).Seconds()/window.Seconds())
		memory = append(memory, float64(now.Usage.Anonymous))
	}
	return report.FleetNode{Sockets: combine(sockets), Dials: combine(dials), Sent: combine(sent), CPU: combine(cpu), Memory: combine(memory)}, nil
}

// change has a pod join, replaces a storage node, and then has three quarters of the pods leave at once.
func (f *fleet) change(ctx context.Context) error {
	_, pod, err := f.add(ctx, true)
	if err != nil {
		return err
	}
	spare, storage, err := f.add(ctx, false)
	if err != nil {
		return err
	}
	f.figures.Pod.Join, f.figures.Storage.Join = pod.Took, storage.Took
	if err := spare.call("AwaitHealth", struct{}{}, nil); err != nil {
		return err
	}
	if f.figures.Storage.Leave, err = leave(f.storage[:1]); err != nil {
		return err
	}
	f.figures.Pod.Leave, err = leave(f.pods[len(f.pods)/4:])
	return err
}

// leave has nodes leave at once, and returns the longest time.
func leave(nodes []*process) (time.Duration, error) {
	var leaves errgroup.Group
	took := make([]time.Duration, len(nodes))
	for i, p := range nodes {
		leaves.Go(func() error { return p.call("Leave", struct{}{}, &took[i]) })
	}
	err := leaves.Wait()
	return slices.Max(took), err
}

// kill ends all processes. It may be called again.
func (f *fleet) kill() {
	for _, p := range f.all {
		_ = p.child.Kill() // it may have ended
	}
	for _, p := range f.all {
		_ = p.child.Wait() // it was killed
	}
}
