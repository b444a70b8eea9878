package base

import (
	"cmp"
	"context"
	"fmt"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/control/mirror"
	"github.com/copycat-replication/copycat/internal/node"
	"github.com/copycat-replication/copycat/structures"
)

const (
	// MaxLargeValueBytes bounds a value in a command of format version 4. No node accepts a larger proposal.
	MaxLargeValueBytes = 32 << 20
	// commandOverhead is what a command may need beside its one value: the key, a condition, a fence and the framing.
	commandOverhead = 4 * structures.MaxKeyBytes
)

// LargeApplier is a Machine that takes values over structures.MaxValueBytes.
type LargeApplier[R any] interface {
	// ApplyLarge is Apply for a command of format version 4. Apply must go on refusing a large value, or stored logs would replay differently.
	ApplyLarge(c copycat.Commit, command []byte) R
}

// Limit bounds the values and commands that one handle writes. Nothing stores it, and it does not apply to reads.
// The zero value has the limits of package structures.
type Limit struct {
	Option string // that changes the limit, if the structure has one
	bytes  int
	chosen bool
}

// Choose sets the size of the largest value.
func (l *Limit) Choose(bytes int) { l.bytes, l.chosen = bytes, true }

// IsChosen reports whether Choose was called.
func (l Limit) IsChosen() bool { return l.chosen }

func (l Limit) commandBytes() int { return max(structures.MaxCommandBytes, l.bytes+commandOverhead) }

// Budget returns an empty budget for a command.
func (l Limit) Budget() Budget { return Budget{extra: l.commandBytes() - structures.MaxCommandBytes} }

func (l Limit) checkValue(size int) error {
	limit := structures.MaxValueBytes
	if l.chosen {
		limit = l.bytes
	}
	err := CheckSize("value", size, limit)
	if err != nil && l.Option != "" {
		return fmt.Errorf("%w; %s sets the limit", err, l.Option)
	}
	return err
}

// check refuses a chosen limit under which a write would not fit into a proposal. maxProposal is 0 if it is unknown.
func (l Limit) check(maxProposal int) error {
	largest := cmp.Or(maxProposal, MaxLargeValueBytes) - commandOverhead
	switch {
	case !l.chosen:
	case l.bytes <= 0:
		return fmt.Errorf("%w: %s: %d bytes must be positive", structures.ErrInvalid, l.Option, l.bytes)
	case l.bytes > largest:
		return fmt.Errorf("%w: %s: a value of %d bytes does not fit into Config.MaxProposalBytes, which leaves room for %d",
			structures.ErrInvalid, l.Option, l.bytes, max(largest, 0))
	}
	return nil
}

// CheckLimit refuses a limit that does not suit the handle's node.
func (h *handle) CheckLimit(l Limit) error {
	err := l.check(h.maxProposalBytes())
	if err != nil && l.bytes > 0 {
		return h.blameNode(err)
	}
	return err
}

// blameNode names the node whose MaxProposalBytes has caused err. A command's write may run in any program that has
// the structure open, and so under another limit than that of the node on DIR.
func (h *handle) blameNode(err error) error {
	if name := node.Describe(h.node); name != "" {
		return fmt.Errorf("%w; that is the MaxProposalBytes of node %q", err, name)
	}
	return err
}

// maxProposalBytes returns that setting of the handle's node, or 0 if it is unknown.
func (h *handle) maxProposalBytes() int {
	if sub, ok := h.sub.(*mirror.Subscription); ok {
		return sub.MaxProposalBytes()
	}
	return node.MaxProposalBytes(h.node)
}

// requireForCommand raises the feature level for a command, unless the node would refuse the command for its size.
func (h *handle) requireForCommand(ctx context.Context, version byte, size int) error {
	if limit := h.maxProposalBytes(); limit > 0 && size > limit {
		return h.blameNode(fmt.Errorf("%w: %w: %d bytes, the limit is %d", structures.ErrTooLarge, copycat.ErrProposalTooLarge, size, limit))
	}
	return h.Require(ctx, version)
}

// checkLimitEarly is CheckLimit before Open has created anything. A wrapper hides the node until then.
func checkLimitEarly(cc copycat.CopyCat, l Limit) error {
	if n, err := node.Of(cc); err == nil && n != nil {
		return l.check(n.MaxProposalBytes())
	}
	return l.check(0)
}

// VersionFor returns the format version that a command needs for a value.
func VersionFor(value []byte) byte {
	if len(value) > structures.MaxValueBytes {
		return V4
	}
	return V1
}
