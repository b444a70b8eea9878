package base

import "github.com/copycat-replication/copycat"

// renumber makes c.First the number that never repeats, which machines use for tokens and IDs.
func renumber(c copycat.Commit) copycat.Commit {
	c.First, c.Epoch.First = c.Serial(), c.Epoch.Floor
	return c
}

// OnEpoch implements copycat.EpochObserver, for every kind.
func (r *Replica[R]) OnEpoch(c copycat.Commit) {
	r.update(func() error {
		r.version = max(r.version, r.format.V2().Version)
		if m, ok := r.machine.(copycat.EpochObserver); ok {
			m.OnEpoch(renumber(c))
		}
		return nil
	})
}
