package driver

import (
	"context"
	"fmt"

	"golang.org/x/sync/errgroup"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/bench/internal/remote"
	"github.com/copycat-replication/copycat/structures/kv"
)

// OpenMaps implements remote.MapsOpener. Each map is a structure of its own.
func (m member) OpenMaps(ctx context.Context, wanted remote.Maps) (_ remote.Client, err error) {
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	node := m.nodes[0]
	var placement []copycat.AllocationOption
	if wanted.NearestVoters {
		if placement, err = nearestVoters(ctx, node); err != nil {
			return nil, err
		}
	}
	maps := make([]*kv.Map[string], wanted.Count)
	var opening errgroup.Group
	for i := range maps {
		opening.Go(func() (err error) {
			name := fmt.Sprint("map", i)
			if maps[i], err = kv.Open[string](ctx, node, name, kv.WithPlacement(placement...)); err != nil {
				return err
			}
			return await(ctx, node, func(*copycat.Status) bool {
				s, _ := node.DataStructureStatus(copycat.NamedID(name))
				return s.Leader != "" && len(s.Voters) >= 3 && !s.Joint
			})
		})
	}
	return func(ctx context.Context, c *remote.Call) (string, error) { return callMap(ctx, maps[c.Map], c) }, opening.Wait()
}
