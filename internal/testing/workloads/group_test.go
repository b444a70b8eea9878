//go:build system

package workloads

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"testing"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/structures"
	"github.com/copycat-replication/copycat/structures/group"
)

// groupOp renews the membership if it has ended or Leave is set, and then lists the members.
type groupOp struct {
	Name  string
	Leave bool
}

type groupAnswer struct {
	Own             uint64
	Listed, Watched []uint64
}

type participant struct {
	*group.Group[string]
	membership *group.Membership[string]

	mu      sync.Mutex
	watched map[uint64]bool
	err     error
}

// watch runs until the process ends.
func (p *participant) watch() {
	for e, err := range p.Watch(context.Background()) {
		p.mu.Lock()
		if err != nil || p.watched[e.Member.ID] != (e.Type == group.Left) {
			p.err = errors.Join(err, fmt.Errorf("unexpected event %+v", e))
		}
		if p.watched[e.Member.ID] = true; e.Type == group.Left {
			delete(p.watched, e.Member.ID)
		}
		p.mu.Unlock()
	}
}

var groupWorkload = workload[*participant, groupOp, groupAnswer]{
	name: "group",
	open: func(ctx context.Context, cc copycat.CopyCat, name string) (*participant, error) {
		g, err := group.Open[string](ctx, cc, name, group.WithTTL(sessionTTL))
		p := &participant{Group: g, watched: make(map[uint64]bool)}
		if err == nil {
			go p.watch()
		}
		return p, err
	},
	do: func(ctx context.Context, p *participant, q groupOp) (a groupAnswer, err error) {
		if p.membership != nil && q.Leave {
			if err := p.membership.Leave(ctx); err != nil && !errors.Is(err, structures.ErrSessionLost) {
				p.membership = nil
				return a, err
			}
		}
		if p.membership == nil || p.membership.Err() != nil {
			if p.membership, err = p.Join(ctx, q.Name, "address"); err != nil {
				return a, err
			}
		}
		members, err := p.List(ctx)
		for _, m := range members {
			a.Listed = append(a.Listed, m.ID)
		}
		if a.Own = p.membership.ID(); err == nil && p.membership.Err() == nil && !slices.Contains(a.Listed, a.Own) {
			err = errors.New("a live member is not listed")
		}
		p.mu.Lock()
		defer p.mu.Unlock()
		a.Watched = slices.Sorted(maps.Keys(p.watched))
		return a, errors.Join(err, p.err)
	},
}

func TestGroupListsTheLiveMembers(t *testing.T) {
	c := start(t, groupWorkload)
	clients := c.run(func(c *client[groupOp, groupAnswer]) bool {
		_, ok := c.call(groupOp{fmt.Sprint(c.id), c.random.IntN(3) == 0})
		return ok
	})
	c.Wait(operationTimeout, "lists and watches that show exactly the live members", func() (bool, string) {
		var live []uint64
		var views [][]uint64
		for _, client := range clients {
			a := client.must(groupOp{Name: fmt.Sprint(client.id)})
			live, views = append(live, a.Own), append(views, a.Listed, a.Watched)
		}
		slices.Sort(live)
		return !slices.ContainsFunc(views, func(v []uint64) bool { return !slices.Equal(v, live) }), fmt.Sprint(live, views)
	})
}
