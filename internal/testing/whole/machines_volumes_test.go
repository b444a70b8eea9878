package whole

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/copycat-replication/copycat/internal/testing/virtual"
)

// lateVolumes starts any machines without their volumes, in any order and with restarts in between. Every volume
// returns within ReplaceAfter, so the cluster must work again without a command.
func (m *machinesRun) lateVolumes() {
	const margin = 10 * time.Second // for the last starts
	m.c.Note("-- volumes are mounted late")
	for _, node := range m.machines {
		cfg := m.c.Config(node)
		cfg.BootstrapExpect, cfg.PeersToContact = 0, nil // as in renew
	}
	ctx, cancel := context.WithTimeout(m.t.Context(), m.ReplaceAfter-margin)
	defer cancel()
	mounts := map[int]func(){}
	for ctx.Err() == nil {
		node := virtual.Pick(m.r, m.machines...)
		mount, isLate := mounts[node]
		m.draw(
			liveStep{liveIf(!isLate, 4), func() {
				mounts[node] = m.c.Unmount(node)
				m.destroyed = append(m.destroyed, node) // its stand-in will not leave
			}},
			liveStep{liveIf(isLate, 2), func() {
				mount()
				delete(mounts, node)
			}},
			liveStep{liveIf(isLate, 1), func() { m.c.Wipe(node) }},
			liveStep{1, func() { m.end(node) }},
		)
		if err := m.c.StartContext(ctx, node); err != nil {
			m.c.Note("the start is repeated later: %v", err)
		}
		virtual.Sleep(ctx, virtual.Between(m.r, 0, virtual.Pick(m.r, 3*time.Second, 30*time.Second, 30*time.Second)))
	}
	for _, node := range slices.Sorted(maps.Keys(mounts)) {
		mounts[node]()
	}
	m.require(m.start(slices.DeleteFunc(slices.Clone(m.machines), m.runs)...))
	m.write()
	m.audit()
	m.require(m.wait(m.machines...))
}
