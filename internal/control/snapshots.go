package control

import (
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
	stored chan error // has the result once the replica reads no more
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
	if _, err := up.parts.Write(p.Data); err != nil || !p.Last {
		return none, err
	}
	_ = up.parts.Close() // it never fails
	select {
	case err := <-up.stored:
		return none, err
	case <-ctx.Done():
		return none, context.Cause(ctx)
	}
}

// begin starts an upload unless the replica has one. Its goroutine ends with the last part, after partTimeout, or with the node.
func (u *uploads) begin(first nodestatus.SnapshotPart) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.running[first.Group] != nil {
		return
	}
	r, w := io.Pipe()
	ctx, cancel := context.WithCancel(u.node.Context())
	context.AfterFunc(ctx, func() { w.CloseWithError(errUploadEnded) })
	up := &upload{name: first.Upload, parts: w, idle: time.AfterFunc(partTimeout, cancel), stored: make(chan error, 1)}
	u.running[first.Group] = up
	go func() {
		defer cancel()
		err := u.node.Host.StoreSnapshot(ctx, first.Group, first.Index, r)
		r.CloseWithError(err)
		up.idle.Stop()
		up.stored <- err
		u.mu.Lock()
		defer u.mu.Unlock()
		delete(u.running, first.Group)
	}()
}
