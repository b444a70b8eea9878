package control

import (
	"cmp"
	"context"
	"errors"
	"io"
	"sync"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/control/nodestatus"
)

// partTimeout is how long an upload waits for its next part.
const partTimeout = 30 * time.Second

var errUploadEnded = errors.New("the upload has ended, or another one is in progress")

// uploads takes the snapshots that commands produce. A replica takes one at a time.
type uploads struct {
	node    *Node
	storeOn step[nodestatus.SnapshotPart, struct{}]

	mu      sync.Mutex
	running map[id.Group]*upload
}

type upload struct {
	name   string
	parts  *io.PipeWriter
	idle   *time.Timer
	cancel context.CancelFunc
	ended  chan struct{} // closes once the replica reads no more
	err    error         // the replica's result, once ended has closed
}

func (up *upload) hasEnded() bool {
	select {
	case <-up.ended:
		return true
	default:
		return false
	}
}

func snapshotRoute(n *Node) nodestatus.Route {
	u := &uploads{node: n, running: map[id.Group]*upload{}}
	u.storeOn = newStep(n, nodestatus.StoreSnapshot.Path, u.storeHere)
	return nodestatus.StoreSnapshot.Route(u.store)
}

// store offers the first part to each node with a replica, until one takes it.
func (u *uploads) store(ctx context.Context, p nodestatus.SnapshotPart) (id.Node, error) {
	nodes := []id.Node{p.Node}
	if p.Node.IsZero() {
		nodes = u.node.holders(p.Location, true)
	}
	var err error
	for _, node := range nodes {
		if _, err = u.storeOn(ctx, node, p); err == nil {
			return node, nil
		}
	}
	return id.Node{}, err
}

func (u *uploads) storeHere(ctx context.Context, p nodestatus.SnapshotPart) (none struct{}, _ error) {
	if p.Node.IsZero() {
		if err := u.node.probeDisk(ctx, p.Group.Structure); err != nil {
			return none, err
		}
		u.begin(p)
	}
	u.mu.Lock()
	up := u.running[p.Group]
	u.mu.Unlock()
	if up == nil || up.name != p.Upload {
		return none, errUploadEnded
	}
	up.idle.Reset(partTimeout)
	_, err := up.parts.Write(p.Data)
	if err == nil && !p.Last {
		return none, nil
	}
	_ = up.parts.Close() // it never fails
	select {
	case <-up.ended:
		up.cancel()
		return none, cmp.Or(up.err, err)
	case <-ctx.Done():
		return none, context.Cause(ctx)
	}
}

// begin starts an upload unless the replica has one. Its goroutine ends once a part has got the result, after partTimeout,
// or with the node. An upload that fails between two parts thus keeps its error for the next part.
func (u *uploads) begin(first nodestatus.SnapshotPart) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if former := u.running[first.Group]; former != nil {
		if !former.hasEnded() {
			return
		}
		former.cancel()
	}
	r, w := io.Pipe()
	ctx, cancel := context.WithCancel(u.node.Context())
	context.AfterFunc(ctx, func() { w.CloseWithError(errUploadEnded) })
	up := &upload{name: first.Upload, parts: w, idle: time.AfterFunc(partTimeout, cancel), cancel: cancel, ended: make(chan struct{})}
	u.running[first.Group] = up
	go func() {
		up.err = u.node.Host.StoreSnapshot(ctx, first.Group, first.Index, r)
		r.CloseWithError(errUploadEnded)
		close(up.ended)
		<-ctx.Done()
		up.idle.Stop()
		u.mu.Lock()
		defer u.mu.Unlock()
		if u.running[first.Group] == up {
			delete(u.running, first.Group)
		}
	}()
}
