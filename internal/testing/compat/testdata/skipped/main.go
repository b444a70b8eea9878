// Command skipped writes the data directories of three sites with one node each, and prints what they hold.
// The script ../generate builds it against a release.
//
//	skipped DIR
//
// Only a1 holds the newest snapshot of the map "bulk", because b1 and c1 have skipped it. The only node of a
// fourth site is lost, and the rosters list it as unused.
package main

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"log"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/node/disk/datadir"
	"github.com/copycat-replication/copycat/internal/vfs"
	"github.com/copycat-replication/copycat/structures/kv"
)

// The map has 1.25 MiB, which is enough for optional snapshots.
const keys, valueBytes = 20, 64 << 10

type manifest struct {
	Time            time.Time
	UnusedNode      string
	Shared, Skipped uint64            // the commits in the two snapshots
	SHA256          map[string]string // of each key's value
}

func main() {
	if len(os.Args) != 2 {
		log.Fatal("usage: skipped DIR")
	}
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Minute)
	defer cancel()
	dir := os.Args[1]
	start := func(name, host, site string, peers ...string) copycat.CopyCat {
		cc, err := copycat.NewCopyCatContext(ctx, &copycat.Config{
			CopyCatDataDir: filepath.Join(dir, name), NodeName: name, Hostname: host, DataCenter: site,
			PeersToContact: peers, Profile: copycat.Local, ReplaceAfter: 20 * time.Second,
		})
		check(err)
		check(cc.WaitHealthy(ctx))
		return cc
	}
	a1 := start("a1", "127.0.0.1", "Berlin")
	seed := a1.Status().GossipAddress
	b1, c1 := start("b1", "127.0.0.3", "Rome", seed), start("c1", "127.0.0.5", "Oslo", seed)
	lost := start("d1", "127.0.0.6", "Lima", seed)
	m := manifest{UnusedNode: lost.Status().NodeID, SHA256: map[string]string{}}
	awaitRosters(ctx, dir, m.UnusedNode, false)
	lost.Shutdown()
	check(os.RemoveAll(filepath.Join(dir, "d1")))
	awaitRosters(ctx, dir, m.UnusedNode, true)

	m.fill(ctx, a1, b1, c1)
	for _, cc := range []copycat.CopyCat{b1, c1, a1} {
		cc.Shutdown()
	}
	m.Time = time.Now()
	check(json.NewEncoder(os.Stdout).Encode(m))
}

func awaitRosters(ctx context.Context, dir, node string, unused bool) {
	for _, name := range []string{"a1", "b1", "c1"} {
		await(ctx, "the roster of "+name, func() bool {
			stored, err := datadir.ReadIdentity(vfs.OS{}, filepath.Join(dir, name))
			check(err)
			return slices.ContainsFunc(stored.Roster, func(p datadir.Peer) bool { return p.NodeID == node && p.Unused == unused })
		})
	}
}

// fill overwrites the map until the other sites have taken one snapshot and skipped a later one.
func (m *manifest) fill(ctx context.Context, producer, second, third copycat.CopyCat) {
	bulk, err := kv.Open[string](ctx, producer, "bulk")
	check(err)
	check(bulk.SetHistory(ctx, 1, 1))
	await(ctx, "three voters", func() bool { return len(status(producer).Voters) == 3 })
	puts := 0
	put := func(count int) {
		for range count {
			key, value := fmt.Sprint(puts%keys), strings.Repeat(fmt.Sprintf("%8d", puts), valueBytes/8)
			_, err := bulk.Put(ctx, key, value)
			check(err)
			m.SHA256[key] = fmt.Sprintf("%x", sha256.Sum256([]byte(value)))
			puts++
		}
		// A replica that is writing or fetching a snapshot does not quiesce.
		await(ctx, "a quiesced group", func() bool { return status(producer).Quiet && status(second).Quiet && status(third).Quiet })
	}
	for m.Shared == 0 || m.Shared == m.Skipped {
		put(keys)
		m.Shared, m.Skipped = status(second).Snapshot, status(producer).Snapshot
	}
	put(1)
	check(bulk.Close(ctx))
	if status(producer).Snapshot != m.Skipped || status(second).Snapshot != m.Shared || status(third).Snapshot != m.Shared {
		log.Fatal("the snapshots have changed")
	}
}

func status(cc copycat.CopyCat) copycat.StructureStatus {
	s, _ := cc.DataStructureStatus(copycat.NamedID("bulk"))
	return s
}

func await(ctx context.Context, what string, done func() bool) {
	for poll := time.Tick(200 * time.Millisecond); ctx.Err() == nil; {
		if <-poll; done() {
			return
		}
	}
	log.Fatal(what, ": ", ctx.Err())
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
