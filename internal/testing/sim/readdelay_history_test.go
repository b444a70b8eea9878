//go:build system

package sim

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/anishathalye/porcupine"
)

type opKind string

const (
	opRead   opKind = "read"
	opWrite  opKind = "write"
	opDelete opKind = "deletion"
)

// delayOp is an operation on a counter of changes. A write or deletion returns when any program first
// learns of it, which is stricter than waiting for its caller.
type delayOp struct {
	kind      opKind
	count     uint64 // after it
	node      int
	call, end time.Time
}

func (o delayOp) String() string {
	if o.kind == opDelete {
		return "deletion that was known at " + o.end.Format("04:05.000")
	}
	return fmt.Sprintf("%s of %d on node %d from %s to %s", o.kind, o.count, o.node, o.call.Format("04:05.000"), o.end.Format("04:05.000"))
}

// deletedCount is the counter's state after its deletion, which nothing may follow.
const deletedCount uint64 = math.MaxUint64

var counterModel = porcupine.Model{
	Init: func() any { return uint64(0) },
	Step: func(state, input, _ any) (bool, any) {
		count, o := state.(uint64), input.(delayOp)
		return o.kind == opDelete || o.kind == opRead && o.count == count || o.kind == opWrite && o.count-1 == count, o.count
	},
}

// delayHistory is the history of one incarnation.
type delayHistory struct {
	ops     []delayOp
	values  []uint64 // of the changes, in order
	deleted bool
}

// delayHistories are keyed by the incarnation's birth.
type delayHistories map[uint64]*delayHistory

func (all delayHistories) of(birth uint64) *delayHistory {
	if all[birth] == nil {
		all[birth] = &delayHistory{}
	}
	return all[birth]
}

// add records an operation, which also shows that all earlier incarnations are deleted.
func (all delayHistories) add(birth uint64, o delayOp) {
	h := all.of(birth)
	h.ops = append(h.ops, o)
	for earlier := range all {
		if earlier < birth {
			all.deleted(earlier, o.end)
		}
	}
}

// deleted records that a program has learned of an incarnation's deletion.
func (all delayHistories) deleted(birth uint64, at time.Time) {
	if h := all.of(birth); !h.deleted {
		h.deleted, h.ops = true, append(h.ops, delayOp{kind: opDelete, count: deletedCount, call: at, end: at})
	}
}

func (all delayHistories) check() error {
	for _, birth := range slices.Sorted(maps.Keys(all)) {
		var ops []porcupine.Operation
		for _, o := range all[birth].ops {
			ops = append(ops, porcupine.Operation{Input: o, Call: o.call.UnixNano(), Return: o.end.UnixNano()})
		}
		if result := porcupine.CheckOperationsTimeout(counterModel, ops, registerTime); result != porcupine.Ok {
			return fmt.Errorf("incarnation %d is not linearizable: porcupine says %s of %d operations; %s", birth, result, len(ops), all[birth].suspect())
		}
	}
	return nil
}

// suspect names an operation that missed one which had returned before it began.
func (h *delayHistory) suspect() string {
	for i, o := range h.ops {
		for _, earlier := range h.ops[:i] {
			if earlier.end.Before(o.call) && earlier.count > o.count {
				return fmt.Sprintf("the %s missed the %s", o, earlier)
			}
		}
	}
	return "no operation is stale"
}
