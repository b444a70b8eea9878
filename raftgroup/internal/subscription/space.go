package subscription

import (
	"context"
	"fmt"
	"sync/atomic"

	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/wal"
)

// sizeStep is the change of a state's size that wakes a quiesced replica.
const sizeStep = 256 << 10

// stateSize tells the replica how large a state machine's snapshot would be.
type stateSize struct {
	bytes atomic.Int64
	index atomic.Uint64 // as of which; 0: not known
	woken int64         // bytes when the replica was last woken; owned by delivery
}

// publishSize asks the machine for its size, when delivery has caught up.
func (m *machine) publishSize(d *deliverer) {
	if m.sizer == nil || m.broken != nil || m.torn || d.cursor.State == nil || m.size.index.Load() == d.index() {
		return
	}
	var size int64
	if m.call("StateSize", func() error { size = min(max(m.sizer.StateSize(), -1), 1<<60); return nil }) != nil {
		return
	}
	m.size.bytes.Store(size)
	if first := m.size.index.Swap(d.index()) == 0; first || size <= m.size.woken-sizeStep {
		m.size.woken = size
		m.wakeSource()
	}
	m.size.woken = max(m.size.woken, size)
}

// StateSize returns the state machine's estimate of its snapshot as of an index, which is 0 before the first
// one. sized is false if the subscription gives none.
func (p Port) StateSize() (size int64, index uint64, sized bool) {
	m := p.s.machine
	if m == nil || m.sizer == nil {
		return 0, 0, false
	}
	index = m.size.index.Load() // first, so that the size is no older
	size = m.size.bytes.Load()
	return size, index, size >= 0
}

// DiskFull implements raftgroup.Subscription.DiskFull, which has the contract.
func (ps *Proposals) DiskFull() error {
	if ps.env.DiskFull.Load() {
		return ps.env.LogIsFull()
	}
	return nil
}

// lacksSpace returns why ordinary proposals wait, or nil.
func (ps *Proposals) lacksSpace() error {
	if g := ps.source(); g != nil && g.QuorumFull() {
		return fmt.Errorf("%w on a majority of the voters", wal.ErrDiskFull)
	}
	return ps.DiskFull()
}

type reserveKey struct{}

// UseDiskReserve exempts the proposals under a context from awaitSpace.
func UseDiskReserve(ctx context.Context) context.Context {
	return context.WithValue(ctx, reserveKey{}, true)
}

// awaitSpace holds back a proposal while disks are full. In the window it would have to be written before any
// later proposal that frees space.
func (ps *Proposals) awaitSpace(ctx context.Context) error {
	full := ps.lacksSpace()
	if full != nil && ctx.Value(reserveKey{}) != nil {
		return nil
	}
	if full != nil && !ps.reportedFull.Swap(true) {
		ps.report(fmt.Errorf("structure %s: %w", ps.cfg.Structure, full))
	}
	for ; full != nil && !ps.leaving() && ps.progress.ctx.Err() == nil; full = ps.lacksSpace() {
		ps.noteDiskWait()
		if ps.env.Sleep(ctx, ps.env.TickInterval) != nil {
			return fmt.Errorf("%w: %w: %w", api.ErrNeverCommitted, full, ctx.Err())
		}
	}
	if full == nil && ps.reportedFull.Load() {
		ps.reportedFull.Store(false)
	}
	return nil // offer refuses a proposal of a subscription that has ended
}

// noteDiskWait tells the replica that the owner of a lease cannot write. The waiting proposal never reaches the replica,
// so an idle one would renew the lease for as long as the disk stays full. An owner that proposes nothing keeps its lease.
func (ps *Proposals) noteDiskWait() {
	g := ps.source()
	isNews := g != nil && !g.Status().DiskFull && ps.env.DiskFull.Load()
	if ps.cfg.SessionTTL > 0 && isNews && !ps.diskWait.Swap(true) {
		ps.wakeSource()
	}
}

// TakeDiskWait reports whether a proposal under a lease has waited for this node's disk since the last call.
func (p Port) TakeDiskWait() bool {
	waited := &p.s.proposals.diskWait
	return waited.Load() && waited.Swap(false)
}
