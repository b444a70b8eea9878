package sharded

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/copycattest"
	"github.com/copycat-replication/copycat/internal/testing/modelrig"
)

var benchValue = strings.Repeat("x", 100)

// BenchmarkStore has 32 callers per core, spread over servers in this process. With six servers, half of the
// calls are forwarded.
func BenchmarkStore(b *testing.B) {
	const keys = 1000
	for _, servers := range []int{3, 6} {
		b.Run(fmt.Sprint("servers=", servers), func(b *testing.B) {
			ctx := b.Context()
			var stores []*Store[string]
			for _, cc := range copycattest.StartCluster(b, servers, func(c *copycat.Config) { c.Logger, c.DataCenter = nil, "dc" }).Nodes {
				stores = append(stores, modelrig.Must(Open[string](ctx, cc, "bench"))(b))
			}
			for _, s := range stores {
				modelrig.Eventually(b, func() bool { return hosted(s) == 3*defaultShards/servers })
			}
			for i := range keys {
				modelrig.Must(stores[0].Put(ctx, testKey(i), benchValue))(b)
			}
			run := func(name string, call func(s *Store[string], key string) error) {
				b.Run(name, func(b *testing.B) {
					b.ReportAllocs()
					b.SetParallelism(32)
					b.RunParallel(func(p *testing.PB) {
						for p.Next() {
							if err := call(stores[rand.N(servers)], testKey(rand.N(keys))); err != nil {
								b.Error(err)
							}
						}
					})
				})
			}
			run("put", func(s *Store[string], key string) error { return modelrig.Err(s.Put(ctx, key, benchValue)) })
			run("get", func(s *Store[string], key string) error { return getError(s.Get(ctx, key, copycat.Linearizable)) })
		})
	}
}
