package structures_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/long"
	rig "github.com/copycat-replication/copycat/internal/testing/modelrig"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
	"github.com/copycat-replication/copycat/structures/sharded"
)

// Node 1 stops while the others keep forwarding writes to it that are not safe to repeat.
func TestOrderlyExitFailsNoForwardedWrite(t *testing.T) {
	long.Only(t)
	for name, test := range map[string]struct {
		oneWay time.Duration
		exit   string
	}{
		"Shutdown":              {time.Millisecond, "Shutdown"},
		"Shutdown across a WAN": {40 * time.Millisecond, "Shutdown"},
		"Leave":                 {time.Millisecond, "Leave"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			const nodes = 5
			virtual.Run(t, virtual.Options{Nodes: nodes}, func(t *testing.T, c *virtual.Cluster) {
				ctx := t.Context()
				var stores []*sharded.Store[int] // on the nodes that keep running
				for node := range nodes {
					for _, name := range []string{"a", "b"} {
						if s := rig.Must(sharded.Open[int](ctx, c.Node(node), name, sharded.WithShards(8)))(t); node != 1 {
							stores = append(stores, s)
						}
					}
				}
				for node := range nodes {
					if node != 1 {
						c.SetLatency(1, node, test.oneWay)
					}
				}
				time.Sleep(5 * time.Second)
				rig.Is(t, c.Node(1).WaitHealthy(ctx), nil)
				var writers sync.WaitGroup
				write := func() {
					for i := range 400 {
						writers.Go(func() {
							if _, err := stores[i%len(stores)].Put(ctx, fmt.Sprint(i), i); err != nil {
								t.Error(err)
							}
						})
						time.Sleep(test.oneWay / 40)
					}
				}
				write() // opens the connections and the sessions
				writers.Wait()
				writers.Go(write)
				time.Sleep(3 * test.oneWay)
				exits[test.exit](t, c, nil)
				writers.Wait()
			})
		})
	}
}

func TestShutdownLetsCallHandlersAnswer(t *testing.T) {
	trio(t, func(t *testing.T, c *virtual.Cluster) {
		ctx, server := t.Context(), c.Node(1).Status().NodeID
		rig.Must(copycat.HandleCalls(c.Node(1), "work", func(ctx context.Context, request []byte) ([]byte, error) {
			if !virtual.Sleep(ctx, time.Duration(request[0])*time.Second) {
				return nil, ctx.Err()
			}
			return request, nil
		}))(t)
		call := func(seconds byte) func() ([]byte, error) {
			return rig.Go(func() ([]byte, error) { return copycat.Call(ctx, c.Node(0), server, "work", []byte{seconds}) })
		}
		short, stuck := call(1), call(100)
		time.Sleep(100 * time.Millisecond)
		stopped := rig.Go(func() (time.Duration, error) {
			began := time.Now()
			c.Shutdown(1)
			return time.Since(began), nil
		})
		time.Sleep(100 * time.Millisecond)
		rig.Is(t, rig.Err(call(0)()), copycat.ErrNotDelivered)
		rig.Equal(t, rig.Must(short())(t), []byte{1})
		err := rig.Err(stuck())
		rig.Equal(t, err != nil && !errors.Is(err, copycat.ErrNotDelivered), true)
		rig.Equal(t, rig.Must(stopped())(t) < 3*time.Second, true)
	})
}
